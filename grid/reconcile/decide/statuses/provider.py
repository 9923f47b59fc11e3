"""Build an InferenceProvider's status and Events."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from grid.crd.conditions import ConditionUpdate, conditions
from grid.crd.provider import ProviderStatus
from grid.reconcile.actions import Emit, WriteStatus
from grid.reconcile.decide import messages
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey, key_of
from grid.reconcile.decide.paid_apis import SHARED
from grid.reconcile.decide.providers import ProviderState
from grid.reconcile.decide.statuses.reporting import carry_over, event, is_pending, join_names
from grid.reconcile.observed_state import DiscoveredModels
from grid.reconcile.provider_settings import spec_warnings
from grid.scoring.admission import AdmissionReason, AdmissionState
from grid.scoring.health import ProviderPhase


def provider_statuses(
    providers: Iterable[ProviderState],
    admissions: Mapping[ProviderKey, ProviderAdmission],
    warnings: Mapping[str, str],
    now: float,
) -> Iterator[WriteStatus | Emit]:
    """Yield the status writes and Events for all local providers.

    A provider that runs at several sites shows the admission of its first site.
    """
    for provider in providers:
        first = admissions.get(key_of(provider.capacities[0])) if provider.is_usable else None
        warning = warnings.get(provider.provider.metadata.name)
        state = replace(provider, warnings=(*provider.warnings, warning)) if warning else provider
        yield from provider_status(state, first.admitted if first else None, now)


def provider_status(
    state: ProviderState, admitted: AdmissionState | None, now: float
) -> Iterator[WriteStatus | Emit]:
    """Yield a changed InferenceProvider status, and an Event if its phase or reason changed."""
    provider, before = state.provider, state.provider.status or ProviderStatus()
    generation = provider.metadata.generation
    updates = [
        ConditionUpdate(
            "Ready", state.phase is ProviderPhase.AVAILABLE, state.reason or "Available", state.message
        )
    ]
    problems = [*spec_warnings(provider), *state.warnings]
    updates.append(
        ConditionUpdate(
            "SpecHonoured", not problems, "SpecInvalid" if problems else "AllHonoured", join_names(problems)
        )
    )
    unlisted = _unlisted_models(state)
    # This only sets a condition, and the provider stays open, because a server may accept aliases that it
    # does not list.
    if unlisted:
        listed = join_names(sorted(state.served_models or ())) or "none"
        why = f"the server has no model {join_names(unlisted)}; it lists {listed}"
        updates.append(ConditionUpdate("ModelsListed", holds=False, reason="ModelNotListed", message=why))
    if state.discovered is not None and state.is_usable:
        updates.append(_models_discovered(state.discovered))
    if provider.spec.metrics_config is not None and state.is_usable:
        updates.append(_metrics_read(state, before))
    if state.not_shared:
        updates.append(ConditionUpdate(SHARED, holds=False, reason="CappedAtEdge", message=state.not_shared))
    if admitted is not None:
        known = (
            None
            if admitted.reason is AdmissionReason.AWAITING_SAMPLE
            else admitted.state == "new_and_existing"
        )
        updates.append(
            ConditionUpdate(
                "OpenToNewWork", known, _camel(admitted.reason), messages.ADMISSION[admitted.reason]
            )
        )
    status: dict[str, Any] = {
        "phase": state.phase.value,
        "reason": state.reason,
        "matchingSites": list(state.sites),
        "conditions": conditions(updates, before.conditions, generation, now),
        "observedGeneration": generation,
    }
    # A provider that is not offered for a while, as when its site is missing, keeps its cluster.
    routing_cluster = state.routing_cluster if state.capacities else before.routing_cluster
    if routing_cluster:
        status["routingCluster"] = routing_cluster
    if admitted is not None:
        status["admission"] = {"state": admitted.state.value, "reason": admitted.reason.value}
    if state.discovered is not None and state.discovered.names is not None:
        status["discoveredModels"] = list(state.discovered.names)
    if unlisted:
        status["unlistedModels"] = unlisted
    if provider.status is not None and ProviderStatus.model_validate(status) == provider.status:
        return
    yield WriteStatus("InferenceProvider", provider.metadata.name, status)
    if before.phase != state.phase or (before.reason or "") != state.reason:
        warning = bool(state.reason) and not is_pending(state.reason)
        note = state.message or f"{before.phase} to {state.phase}"
        yield event(provider, "InferenceProvider", state.reason or "Available", note, warning=warning)


def _unlisted_models(state: ProviderState) -> list[str]:
    if state.served_models is None:
        return []
    sent = [each.model or each.name for each in state.provider.spec.models]
    return [name for name in dict.fromkeys(sent) if name not in state.served_models]


def _models_discovered(found: DiscoveredModels) -> ConditionUpdate:
    if found.error:
        why = f"modelDiscovery cannot read the model list: {found.error}"
        return ConditionUpdate("ModelsDiscovered", holds=False, reason="ListUnreadable", message=why)
    if found.names is None:
        return ConditionUpdate("ModelsDiscovered", None, "AwaitingList")
    return ConditionUpdate("ModelsDiscovered", holds=True, reason="Listed")


def _metrics_read(state: ProviderState, before: ProviderStatus) -> ConditionUpdate:
    """Build the MetricsRead condition, which says whether the operator can scrape a provider's metrics.

    It is false if `metricsConfig` is invalid. Otherwise the stored condition is kept until the first scrape.
    """
    if state.metrics_error is not None:
        why = f"metricsConfig is ignored: {state.metrics_error.message}"
        return ConditionUpdate("MetricsRead", holds=False, reason=state.metrics_error.reason, message=why)
    if state.read is not None:
        why = messages.SCRAPE_ERRORS.get(state.scrape_error, state.scrape_note)
        return ConditionUpdate("MetricsRead", state.read, _camel(state.scrape_error) or "Read", why)
    known = [carry_over(each) for each in before.conditions if each.type == "MetricsRead"]
    return known[0] if known else ConditionUpdate("MetricsRead", None, "AwaitingScrape")


def _camel(reason: str) -> str:
    return "".join(part.capitalize() for part in reason.split("_"))
