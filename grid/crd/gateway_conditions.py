"""Build the GridNetwork conditions about spending limits and the gateways' shared store.

`LimitsApplied` says whether the gateways can count spend against the limits, and `StoresReachable` whether
they can use the store that shares limits, keys and sessions. Each is omitted if it does not apply to the
network. Neither affects `Ready`, because the gateways still route.
"""

from collections.abc import Iterator, Mapping

from msgspec import UNSET

from grid.contract.status import GatewayStatus
from grid.crd.conditions import ConditionUpdate
from grid.crd.network import GridNetwork

LIMITS_APPLIED = "LimitsApplied"
FILES_DIFFER = "FilesDiffer"
"""The reason of `LimitsApplied` if gateways state different values for one limit, which is no fault."""
STORES_REACHABLE = "StoresReachable"
_SET_PRICES = 'set prices in its quota filter, where "*" covers all other models and 0 is free'

type Statuses = Mapping[tuple[str, str], GatewayStatus | None]
"""The /status responses of gateways, by namespace and name. None means that a status cannot be read."""


def gateway_conditions(network: GridNetwork, statuses: Statuses) -> Iterator[ConditionUpdate]:
    """Yield the conditions `LimitsApplied` and `StoresReachable`, where they apply to the network."""
    yield from _limits_applied(network, statuses)
    yield from _stores_reachable(network, statuses)


def _limits_applied(network: GridNetwork, statuses: Statuses) -> Iterator[ConditionUpdate]:
    policy = network.spec.budget_policy
    is_enforced = policy is not None and policy.mode == "enforce" and bool(policy.tenants)
    uncounted: list[str] = []
    idle: list[str] = []
    unknown: list[str] = []
    problems: list[str] = []
    differences: list[str] = []
    for ref in network.spec.gateway_refs:
        status = statuses.get((ref.namespace, ref.name))
        gateway = f"the gateway {ref.name}"
        if status is not None and status.limits is not UNSET:
            idle += [f"at {gateway}, {cap}" for cap in status.limits.idle_caps]
            problems += [f"at {gateway}, {each}" for each in status.limits.problems]
            differences += [f"at {gateway}, {each}" for each in status.limits.differences]
            if status.limits.unpriced:
                uncounted.append(
                    f"{gateway} has no price for {', '.join(status.limits.unpriced)}: {_SET_PRICES}"
                )
        elif ref.status_endpoint:
            unknown.append(f"{gateway} has not reported its prices")
        else:
            uncounted.append(f"{gateway} has no statusEndpoint")
    if is_enforced and uncounted:
        message = "the enforced budget misses spend, because " + "; ".join(uncounted + idle + problems)
        yield ConditionUpdate(LIMITS_APPLIED, holds=False, reason="SpendNotCounted", message=message)
    elif idle:
        yield ConditionUpdate(
            LIMITS_APPLIED, holds=False, reason="CapMatchesNoRoute", message="; ".join(idle + problems)
        )
    elif problems:
        yield ConditionUpdate(
            LIMITS_APPLIED, holds=False, reason="NeedsAttention", message="; ".join(problems)
        )
    elif is_enforced and unknown:
        yield ConditionUpdate(LIMITS_APPLIED, holds=None, reason="NotReported", message="; ".join(unknown))
    elif differences:
        yield ConditionUpdate(LIMITS_APPLIED, holds=True, reason=FILES_DIFFER, message="; ".join(differences))
    elif is_enforced:
        yield ConditionUpdate(LIMITS_APPLIED, holds=True, reason="AllPriced")


def _stores_reachable(network: GridNetwork, statuses: Statuses) -> Iterator[ConditionUpdate]:
    has_store = False
    cut_off = []
    for ref in network.spec.gateway_refs:
        status = statuses.get((ref.namespace, ref.name))
        if status is not None and status.store is not UNSET:
            has_store = True
            if not status.store.up:
                cut_off.append(
                    f"the gateway {ref.name} cannot use its store, so it shares no limits, keys or sessions"
                )
    if has_store:
        reason = "StoreDown" if cut_off else "AllReachable"
        yield ConditionUpdate(STORES_REACHABLE, not cut_off, reason, "; ".join(cut_off))
