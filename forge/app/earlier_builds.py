"""Find the pods that still run an earlier build of one of the lab's images.

`up` restarts the workloads that a step applies. A bare pod, or a workload that an operator or a command has
made, keeps its build, so a test would judge the old code.
"""

from collections.abc import Iterator
from functools import partial

from forge.app.lab import LocatedLab
from forge.app.readiness.builds import NodeBuilds
from forge.app.reconcile.desired import load_desired_state
from forge.app.run_options import DEFAULTS
from forge.app.workloads import unless_refused
from forge.stack.pods.pod_containers import workload_of
from praxis_frozen import Frozen


class OutdatedPod(Frozen):
    cluster: str
    namespace: str
    name: str
    image: str


def outdated_pods(lab: LocatedLab) -> Iterator[OutdatedPod]:
    """Yield the pods on KIND that run an earlier build, other than those of Jobs."""
    state = lab.store.read()
    if state is None or not any(key.kind == "load" for key in state.resources):
        return
    factories = DEFAULTS.factories(lab, state.owner)
    desired, _ = load_desired_state(lab, state, factories, lambda _: None)
    adapters = factories.adapters(state.runtime)
    for key, cluster in desired.clusters.items():
        builds = NodeBuilds(adapters, cluster.name, cluster, desired.resources, state.resources)
        if not builds.has_any or key not in state.resources or state.resources[key].stopped:
            continue
        for pod in unless_refused(partial(adapters.kube(cluster.name).select, "pods", "")) or ():
            if workload_of(pod)[0] != "Job" and (image := builds.earlier_build_in(pod)):
                yield OutdatedPod(cluster.name, pod["metadata"]["namespace"], pod["metadata"]["name"], image)
