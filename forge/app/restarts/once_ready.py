"""Remember which of an operator's workloads have been ready, since those must become ready again."""

from collections.abc import Iterable

from forge.host.clusters.input_digests import InputDigests
from forge.plan.objects import Object
from forge.plan.readiness.states import Cause
from forge.stack.readiness.objects import program_of
from forge.stack.readiness.rollout import KINDS

_ENTRY = "owned and ready"
"""The key in the cluster's digest store for the operator-owned workloads that have been ready.

Its value maps each workload's UID to its last ready generation.
"""


class OnceReady:
    """Remembers which Deployments, StatefulSets and DaemonSets of a cluster's operators have been ready."""

    def __init__(self, store: InputDigests) -> None:
        self._store = store
        self._ready_in_this_run: set[str] = set()

    def note(self, workloads: Iterable[Object]) -> None:
        generations = dict(self._store.get(_ENTRY))
        for live in workloads:
            if live["kind"] in KINDS and live["spec"].get("replicas") != 0 and _cause(live) is Cause.NONE:
                generations[live["metadata"]["uid"]] = _generation(live)
                self._ready_in_this_run.add(live["metadata"]["uid"])
        self._store.put(_ENTRY, generations)

    def must_become_ready(self, live: Object) -> bool:
        """Whether the run must fail if this operator-owned workload does not become ready.

        That is so if it was ready earlier in this run, or was ready before its latest edit. A workload whose
        controller deliberately keeps its old pods is exempt.
        """
        uid = live["metadata"]["uid"]
        ready_generation = self._store.get(_ENTRY).get(uid)
        if ready_generation is None or _cause(live) is Cause.HELD:
            return False
        return uid in self._ready_in_this_run or ready_generation != _generation(live)


def _cause(live: Object) -> Cause:
    return program_of(live, ()).controller.cause


def _generation(live: Object) -> str:
    return str(live["metadata"].get("generation"))
