"""Judge each model's health by the outcome of requests for it at the site's gateways."""

from collections import Counter
from collections.abc import Iterator, Mapping

from grid.admin.status.offers import Offer, offers
from grid.admin.status.probe import ProbeFailure, ProbeResults
from grid.admin.status.rows import OUT_OF_USE, ModelRow, Verdict
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Admission
from grid.crd.gateway_report import MAX_FAILURES, CandidateOutcome

_UNTRIED = "untried"
_EXCLUDED = Verdict("excluded", "ruled out by an access policy, an edge's cap, residency or externalEgress")
_MEANINGS = {
    "status 401": "the server refuses the provider's key: set or correct its `auth`",
    "status 404": "the server may have no model of this name",
    "unsent": "its site's gateway cannot reach the server, or lacks its token",
    "rejected": "its site's gateway does not admit this edge, has no route for it, or is at a limit",
    "connect_failed": "the edge cannot connect to its site's gateway",
}


def model_rows(snapshot: Snapshot, sites: Mapping[str, Verdict]) -> Iterator[ModelRow]:
    listed = offers(snapshot)
    rows_of = Counter((offer.name, offer.site) for offer in listed)
    routes_of = Counter((offer.name, offer.site, offer.cluster) for offer in listed)
    for offer in listed:
        verdict = _verdict(offer, snapshot, sites.get(offer.site))
        if snapshot.probes is not None and verdict.state not in OUT_OF_USE:
            shares_route = routes_of[offer.name, offer.site, offer.cluster] > 1
            verdict = _with_probes(verdict, offer, snapshot.probes, shares_route=shares_route)
        if rows_of[offer.name, offer.site] > 1:
            provider = f"(provider {offer.provider or offer.cluster})"
            verdict = Verdict(verdict.state, f"{verdict.cause} {provider}".lstrip())
        yield ModelRow(offer.name, offer.site, verdict, offer.phase, offer.drain)


def models_to_probe(snapshot: Snapshot) -> list[str]:
    """Return the sorted models to send `--probe` requests for: those in the overlays of the site's gateways.

    Models whose providers are all drained are left out.
    """
    offered: set[str] = set()
    for gateway in snapshot.gateways:
        offered.update(each.name for each in gateway.overlay.candidates if each.kind == INFERENCE_MODEL)
        offered.update(gateway.overlay.unavailable_models)
    in_use = {offer.name for offer in offers(snapshot) if offer.verdict.state != "drained"}
    return sorted(offered & in_use)


def second_names(snapshot: Snapshot) -> dict[str, str]:
    """Map each `MODEL:latest` to `MODEL` if the same providers serve both, so that one probe is enough.

    A `MODEL:latest` that currently has a fault is left out, because only a successful request under that name
    clears its recorded failures.
    """
    providers: dict[str, set[tuple[str, str]]] = {}
    for offer in offers(snapshot):
        providers.setdefault(offer.name, set()).add((offer.site, offer.provider or offer.cluster))
    failing = {row.name for row in model_rows(snapshot, {}) if row.verdict.is_wrong}
    found = {}
    for name in providers.keys() - failing:
        short = name.removesuffix(":latest")
        if short != name and providers.get(short) == providers[name]:
            found[name] = short
    return found


def lacks_answers(snapshot: Snapshot, probes: ProbeResults) -> bool:
    """Return whether the gateways' statuses do not yet show all of the successful `--probe` requests.

    It is False if no gateway reports request outcomes.
    """
    reporting = [each for each in snapshot.gateways if each.report and each.report.outcomes is not None]
    models = {name for name, failure in probes.models.items() if failure is None}
    keys = {key for key, failure in probes.offers.items() if failure is None}
    for gateway in reporting:
        for key, candidate in gateway.candidates.items():
            outcome = gateway.outcomes.get(candidate.stable_id)
            if outcome is not None and outcome.answered:
                models.discard(candidate.name)
                keys.discard(key)
    return bool(reporting) and bool(models or keys)


def _is_untried(verdict: Verdict) -> bool:
    return verdict.cause.startswith(_UNTRIED)


def _with_probes(verdict: Verdict, offer: Offer, probes: ProbeResults, *, shares_route: bool) -> Verdict:
    """Return the status verdict for one provider's model, updated with the result of `--probe`.

    A failed probe makes the state `failing`, unless the failure says nothing about the model or the verdict
    already shows a fault. If the provider was not probed, a remark says so.
    """
    name = probes.first_names.get(offer.name, offer.name)
    key = (name, offer.site, offer.cluster)
    failure = probes.offers.get(key, probes.models.get(name))
    if failure is not None:
        return _with_failed_probe(verdict, failure)
    if verdict.is_wrong:
        return verdict
    if name not in probes.models:
        remark = "not probed"
    elif key not in probes.offers:
        remark = f"not probed: {probes.skipped.get(key, 'it stands by')}"
    elif shares_route:
        remark = "not probed: another provider has the same route; give each a routingClusterRef"
    elif name != offer.name:
        remark = f"probed as {name}"
    else:
        return verdict
    earlier = verdict.cause.removeprefix(_UNTRIED).lstrip(":; ")
    return Verdict(verdict.state, "; ".join(filter(None, (remark, earlier))))


def _with_failed_probe(verdict: Verdict, failure: ProbeFailure) -> Verdict:
    if verdict.is_wrong:
        return Verdict(verdict.state, f"{verdict.cause}; the probe got {failure.text}")
    if failure.is_callers_fault:
        return Verdict(verdict.state, f"not probed: the key got {failure.text}; try another with --key-file")
    if failure.other_api:
        return Verdict(verdict.state, f"not probed: there is no probe for {failure.other_api}")
    if failure.is_held_back:
        return Verdict(verdict.state, f"not probed: the edge answered with {failure.text}")
    return Verdict("failing", f"the probe of this model got {failure.text}")


def _verdict(offer: Offer, snapshot: Snapshot, site: Verdict | None) -> Verdict:
    """Decide the state and cause to show for one provider's model, before any probe results.

    Faults of the site or of the provider come first. Otherwise the worst verdict among the gateways decides.
    """
    if site is not None and site.state == "revoked":
        return Verdict("revoked")
    if offer.verdict.state not in ("ok", "degraded"):
        return offer.verdict
    if site is not None and site.state == "down":
        return Verdict("down", f"see the site {offer.site}")
    if offer.not_routed:
        return offer.verdict if offer.verdict.is_wrong else Verdict("unknown", offer.not_routed)
    met = [_at_gateway(offer, gateway) for gateway in snapshot.gateways]
    worst = min(met, key=_precedence) if met else _untried(offer, "this site has no edge")
    if offer.verdict.is_wrong and not worst.is_wrong:
        return offer.verdict
    if worst.state == "ok":
        return Verdict("ok", "; ".join(filter(None, (worst.cause, offer.verdict.cause))))
    return worst


def _precedence(verdict: Verdict) -> tuple[bool, bool, bool, bool]:
    """Return the sort key for picking one gateway's verdict on a model, where the lowest key is shown.

    Faults sort first, then `ok` after a request, `ok` but untried, other states, and `excluded`.
    """
    return not verdict.is_wrong, verdict.state == "excluded", verdict.state != "ok", _is_untried(verdict)


def _at_gateway(offer: Offer, gateway: GatewayView) -> Verdict:
    report = gateway.report
    candidate = gateway.candidates.get((offer.name, offer.site, offer.cluster))
    is_offered = offer.name in gateway.names or offer.name in gateway.overlay.unavailable_models
    if not is_offered:
        return _EXCLUDED
    if report is not None and (not report.answers or report.obstacles):
        return Verdict("down", f"the gateway {gateway.name} is not serving; see the problems")
    if offer.name not in gateway.open_names:
        why = offer.why_closed or "waiting for its first metrics"
        return Verdict("down", f"no server of it takes new sessions: {why}")
    if report is not None and offer.name in report.closed:
        why = "it has yet to load the latest overlay, or its own settings rule the servers out"
        return Verdict("down", f"the gateway {gateway.name} has no open route for it: {why}")
    if report is None or report.outcomes is None:
        why = "has no statusEndpoint that the operator reads"
        return _unlisted(offer) or Verdict("unknown", f"the gateway {gateway.name} {why}")
    outcome = gateway.outcomes.get(candidate.stable_id) if candidate else None
    verdict = _by_requests(offer, outcome)
    stands_by = candidate is None or candidate.admission is not Admission.NEW_AND_EXISTING
    if stands_by and not verdict.is_wrong:
        return Verdict("ok", "; ".join(filter(None, (verdict.cause, "other servers take the new sessions"))))
    return verdict


def _by_requests(offer: Offer, outcome: CandidateOutcome | None) -> Verdict:
    if outcome is not None and outcome.failures:
        return Verdict("failing", "; ".join(filter(None, (_describe_failures(outcome), offer.unlisted))))
    blamed = (
        f"its latest request was refused as invalid ({outcome.cause})" if outcome and outcome.cause else ""
    )
    if outcome is not None and outcome.answered:
        return Verdict("ok", blamed or offer.unlisted)
    return _untried(offer, blamed)


def _untried(offer: Offer, why: str) -> Verdict:
    return _unlisted(offer) or Verdict("ok", f"{_UNTRIED}: {why}" if why else _UNTRIED)


def _unlisted(offer: Offer) -> Verdict | None:
    return Verdict("degraded", offer.unlisted) if offer.unlisted else None


def _describe_failures(outcome: CandidateOutcome) -> str:
    if outcome.failures == 1:
        requests = "request"
    elif outcome.failures < MAX_FAILURES:
        requests = f"{outcome.failures} requests"
    else:
        requests = f"{MAX_FAILURES} or more requests"
    failed = f"its latest {requests} failed: {outcome.cause}"
    return "; ".join(filter(None, (failed, _MEANINGS.get(outcome.cause), "after a repair, run --probe")))
