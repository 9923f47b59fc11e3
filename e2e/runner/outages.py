"""Decide which of a fleet's failed or slow requests an injected fault explains."""

from collections.abc import Sequence

from e2e.runner.observations import Outage, TrafficSample

_TIMEOUTS = ("upstream_first_byte_timeout", "upstream_idle_timeout")
_HANGS = ("pause", "partition")


def explain(request: TrafficSample, outages: Sequence[Outage]) -> str:
    """Describe the outage that made a request's failure unavoidable, or return an empty string."""
    for outage in outages:
        if _is_connected(request, outage):
            return f"on a connection to edge {outage.edge} when it was {_past(outage)}"
        if _met_hang(request, outage) and request.error in _TIMEOUTS and request.cluster in outage.clusters:
            return f"sent before the edge learned that the provider was {_past(outage)}"
    return ""


def durations(sent: Sequence[TrafficSample], outages: Sequence[Outage]) -> tuple[list[float], list[float]]:
    """Return two lists of request durations in seconds: the ordinary successes, and the hung requests.

    A request counts as hung if it overlapped a provider's pause or partition before the edges noticed it,
    whichever provider it went to. Other failed requests are in neither list. Nor are requests at a paused
    edge, because they end only when the edge is resumed or the client gives up.
    """
    ordinary, hung = [], []
    for request in sent:
        if any(_met_hang(request, outage) for outage in outages):
            hung.append(request.took_s)
        elif request.ok and not any(o.how in _HANGS and _is_connected(request, o) for o in outages):
            ordinary.append(request.took_s)
    return ordinary, hung


def _is_connected(request: TrafficSample, outage: Outage) -> bool:
    """Whether a request may have been on a connection to the edge that *outage* killed or paused.

    For a kill, the request must have got no response, on a connection opened before the kill was done. For a
    pause, its connection must have been opened before the traffic manager noticed. A request whose edge is
    unknown counts too, since a dead edge logs nothing.
    """
    if not outage.edge or request.edge not in ("", outage.edge) or request.ended_at < outage.at:
        return False
    if outage.how == "kill":  # a dead edge accepts no connection and sends no status
        return request.status == 0 and request.connected_at <= outage.injected_by
    is_during = request.connected_at <= outage.noticed_at and request.at <= outage.restored_by
    return outage.how == "pause" and is_during


def _met_hang(request: TrafficSample, outage: Outage) -> bool:
    """Whether a request overlapped a provider's pause or partition before the edges noticed it."""
    is_hang = bool(outage.clusters) and outage.how in _HANGS
    return (
        is_hang and request.ended_at >= outage.at and request.at <= min(outage.noticed_at, outage.restored_by)
    )


def _past(outage: Outage) -> str:
    return {"kill": "killed", "pause": "paused", "partition": "cut off"}[outage.how]
