"""Send the requests of `grid-admin status --probe`, and record which providers they tried.

Each model first gets an ordinary client request, which tries only the provider that the edge prefers. If
several providers take new sessions, each then gets a request with a signed header that selects it. A provider
that was not asked is shown as "not probed", however it handled earlier requests.
"""

from grid.admin.status.models import second_names
from grid.admin.status.probe import EdgeClient, OfferKey, ProbeResults
from grid.admin.status.snapshot import Snapshot
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Admission


def run_probes(client: EdgeClient, snapshot: Snapshot, models: list[str]) -> ProbeResults:
    """Probe each of the sorted *models*, and each of its providers if several take new sessions.

    A `:latest` alias of a model that was already probed is skipped.

    Raises AdminError if no request can be sent.
    """
    results = ProbeResults()
    first_names = second_names(snapshot)
    candidates = _open_candidates(snapshot)
    has_choices = any(len(of_model) > 1 for of_model in candidates.values())
    obstacle = client.ticket_obstacle() if has_choices else ""
    for model in models:
        first_name = first_names.get(model, "")
        if first_name in results.models:
            results.first_names[model] = first_name
            continue
        failure = client.failure(model)
        results.models[model] = failure
        if failure is not None and failure.is_callers_fault:
            continue
        of_model = candidates.get(model, {})
        if len(of_model) == 1:
            results.offers.update(dict.fromkeys(of_model, failure))
        elif obstacle:
            why = f"the edge chose among the providers, because {obstacle}"
            results.skipped.update(dict.fromkeys(of_model, why))
        else:
            for key, stable_id in of_model.items():
                results.offers[key] = client.failure(model, stable_id)
            tried = [results.offers[key] for key in of_model]
            if failure is not None and all(each is None or each.is_held_back for each in tried):
                # The ordinary request failed, but no provider failed when asked directly. Clients would see
                # that failure, so it is shown for all of the providers.
                results.offers.update(dict.fromkeys(of_model, failure))
    return results


def _open_candidates(snapshot: Snapshot) -> dict[str, dict[OfferKey, str]]:
    """Return the stable IDs of the candidates that take new sessions, by model and offer."""
    found: dict[str, dict[OfferKey, str]] = {}
    for gateway in snapshot.gateways:
        for key, candidate in gateway.candidates.items():
            if candidate.kind == INFERENCE_MODEL and candidate.admission is Admission.NEW_AND_EXISTING:
                found.setdefault(candidate.name, {})[key] = candidate.stable_id
    return found
