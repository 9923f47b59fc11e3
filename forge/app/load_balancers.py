"""List the LoadBalancer Services of a lab's running clusters."""

from collections.abc import Mapping
from contextlib import suppress
from itertools import chain

from forge.app.adapters import namespaces
from forge.errors import OperationFailed
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.network.balanced_services import BalancedService, balanced_services
from forge.plan.values import Key, Observed, Phase
from forge.state.model import State
from forge.threads import parallel_map

_WORKERS = 16


def load_balancers(
    adapters: LabAdapters, state: State, observed: Mapping[Key, Observed]
) -> tuple[BalancedService, ...]:
    """Return the Services. In an existing cluster, only the namespaces that the lab uses are read."""

    def in_cluster(name: str) -> list[BalancedService]:
        found = []
        for namespace in namespaces(adapters, state, name):
            with suppress(OperationFailed):  # the user may have no right to list Services there
                found += balanced_services(name, adapters.kube(name).select("services", namespace))
        return found

    running = [
        key.name for key, live in observed.items() if key.traits.is_cluster and live.phase is Phase.RUNNING
    ]
    return tuple(chain.from_iterable(parallel_map(in_cluster, running, _WORKERS)))
