"""Remember the workloads that a step's command has created, so that `up` waits for them too."""

from collections.abc import Mapping
from datetime import datetime

from forge.app.workloads import ref_of
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import ObjectRef
from forge.plan.values import Key, Recorded
from forge.stack.pods.pod_containers import SYSTEM_NAMESPACES
from forge.stack.readiness.rollout import KINDS

_ENTRY = "made by commands"
"""The key in the cluster's digest store for the workloads that command steps have created.

Its value maps each workload's UID to its step, kind, namespace and name.
"""


class MadeWorkloads:
    """Remembers which workloads each step's command has created, as with `kubectl apply`."""

    def __init__(self, store: InputDigests) -> None:
        self._store = store

    def note(self, kube: Kube, step: Key, records: Mapping[Key, Recorded], *, since: float) -> None:
        """Record which workloads a step's command has just created, as with `kubectl apply`.

        These are taken to be the workloads created since the Unix time *since* that no step applied, no
        controller owns, and no earlier command was credited with. System namespaces are left out.
        """
        applied = {ref.uid for record in records.values() for ref in record.objects}
        known = self._store.get(_ENTRY)
        made = {}
        for kind in KINDS:
            for live in kube.select(f"{kind.lower()}s.apps", ""):
                ref, meta = ref_of(live), live["metadata"]
                if ref.uid in applied or ref.namespace in SYSTEM_NAMESPACES or meta.get("ownerReferences"):
                    continue
                if ref.uid in known:
                    made[ref.uid] = known[ref.uid]
                elif datetime.fromisoformat(meta["creationTimestamp"]).timestamp() >= int(since):
                    made[ref.uid] = f"{step} {kind} {ref.namespace} {ref.name}"
        self._store.put(_ENTRY, made)

    def of(self, step: Key) -> list[ObjectRef]:
        refs = []
        for uid, entry in self._store.get(_ENTRY).items():
            owner, kind, namespace, name = entry.rsplit(" ", 3)
            if owner == str(step):
                refs.append(ObjectRef("apps/v1", kind, namespace, name, uid))
        return refs
