"""Find the services that exited between two observations of a lab, for `logs --follow`. No I/O."""

from collections.abc import Mapping

from forge.plan.values import Observed, Phase


def exits(before: Mapping[str, Observed], after: Mapping[str, Observed]) -> dict[str, str]:
    """Return a phrase such as "exited with 1" for each service that exited between two observations."""
    found = {}
    for name, live in after.items():
        earlier = before.get(name)
        if earlier is not None and earlier.id != live.id:
            earlier = None
        exited = "exited" if live.exit_code is None else f"exited with {live.exit_code}"
        if _has_ended(live):
            is_reported = (
                earlier is not None and _has_ended(earlier) and earlier.started_at == live.started_at
            )
            if not is_reported:
                found[name] = f"{exited}, and will be restarted" if live.phase is Phase.STARTING else exited
        elif earlier is not None and live.restarts > earlier.restarts + _has_ended(earlier):
            found[name] = f"{exited}, and was restarted"
    return found


def _has_ended(live: Observed) -> bool:
    if live.phase is Phase.STOPPED:
        return not live.is_active  # a paused service still has its processes
    return live.phase in (Phase.FAILED, Phase.COMPLETED, Phase.STARTING)
