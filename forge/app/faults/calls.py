"""Observe who calls whom in a running lab. This does not take the lab's lock."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager

from forge.app.adapters import namespaces
from forge.app.faults.pod_calls import PodCallWatch
from forge.app.faults.pod_network import network_of
from forge.app.lab import LocatedLab, require_running
from forge.app.run_options import DEFAULTS, RunOptions
from forge.errors import ForgeError
from forge.plan.faults.calls import CallSnapshot, combined
from forge.plan.faults.links import topology
from forge.plan.interfaces.calls import CallWatch
from praxis_frozen import Frozen


class _LabWatch(Frozen):
    """The watches of a lab's services and of its clusters, and why other clusters have none."""

    parts: Sequence[CallWatch]
    unobserved: Mapping[str, str]

    def read(self) -> CallSnapshot:
        return combined([CallSnapshot(unobserved=self.unobserved), *(part.read() for part in self.parts)])


@contextmanager
def watch_calls(lab: LocatedLab, request: RunOptions = DEFAULTS) -> Iterator[CallWatch]:
    """Watch the TCP connections to a lab's services and workloads until the block ends. Raises ForgeError."""
    state = lab.state()
    require_running(state)
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    parts: list[CallWatch] = []
    unobserved = {}
    with ExitStack() as stack:
        if any(key.kind == "service" for key in state.resources):
            parts.append(
                stack.enter_context(adapters.links.watch_calls(topology(state.resources, state.faults)))
            )
        for cluster in (key.name for key in state.resources if key.kind == "cluster"):
            try:
                network = network_of(adapters, cluster, f"cannot observe the cluster {cluster}")
                reader = stack.enter_context(closing(network.sockets()))
                spaces = namespaces(adapters, state, cluster)
                parts.append(PodCallWatch(cluster, adapters.kube(cluster), spaces, reader))
            except ForgeError as error:
                unobserved[cluster] = error.why or error.what
        yield _LabWatch(parts, unobserved)
