"""Refuse an edit that takes an address out of a cluster's pool while a Service has it."""

from collections.abc import Mapping

from forge.app.reconcile.desired import DesiredState
from forge.errors import UsageError
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.network.balanced_services import balanced_services
from forge.plan.network.pools import dropped_addresses
from forge.plan.values import Allocation, Key, Observed, Phase


def reject_dropped_addresses(
    recorded: Allocation, desired: DesiredState, observed: Mapping[Key, Observed], lab: LabAdapters
) -> None:
    """Raise UsageError FG0602 if a pool loses an address that is in use, or whose cluster cannot be asked."""
    if recorded.subnet != desired.allocation.subnet:
        return  # the clusters are replaced with their network
    for name in desired.allocation.pools:
        key = Key("cluster", name)
        dropped = dropped_addresses(recorded.pool_of(name), desired.allocation.pool_of(name))
        if not dropped or key not in observed or key not in desired.resources:
            continue
        if observed[key].fingerprint != desired.resources[key].fingerprint:
            continue  # the cluster is replaced
        if observed[key].phase is Phase.STOPPED:
            why = "the cluster is not running, so Forge cannot see which addresses are in use"
            raise _refusal(name, why, "undo the edit, run `praxis-forge start`, and make the edit again")
        if observed[key].phase is not Phase.RUNNING:
            continue
        for service in balanced_services(name, lab.kube(name).select("services", "")):
            if used := sorted(dropped.intersection(service.addresses)):
                delete = f"cluster kubectl {name} -- delete service {service.name} -n {service.namespace}"
                why = f"Service {service.namespace}/{service.name} has {used[0]}, which the pool would lose"
                raise _refusal(name, why, f"undo the edit, or free the address with `praxis-forge {delete}`")


def _refusal(cluster: str, why: str, hint: str) -> UsageError:
    what = f"cannot change the load-balancer pool of cluster {cluster!r}"
    return UsageError("FG0602", what, why=why, hint=hint, changed=False)
