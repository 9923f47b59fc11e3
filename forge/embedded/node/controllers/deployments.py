"""The Deployment controller, which creates ReplicaSets and scales them to the sizes from rollout.py."""

from collections.abc import Sequence
from dataclasses import dataclass

from forge.embedded.api.machinery import selectors
from forge.embedded.api.machinery.values import Event, Json, dig
from forge.embedded.node import pods
from forge.embedded.node.controllers import rollout
from forge.embedded.node.controllers.base import BaseController
from forge.embedded.node.objects import (
    DEPLOYMENTS,
    PODS,
    REPLICA_SETS,
    is_terminating,
    name_of,
    namespace_of,
    owner_of,
    owner_reference,
    uid_of,
)

_OLD_PODS_POLL_S = 0.1


@dataclass(slots=True)
class DeploymentController(BaseController):
    """Create, scale and clean up the ReplicaSets of each Deployment."""

    name: str = "deployment-controller"

    def wants(self, event: Event) -> bool:
        return event.record.key.resource in (DEPLOYMENTS, REPLICA_SETS)

    def step(self) -> float | None:
        waits = [self._reconcile(d) for d in self.objects.all(DEPLOYMENTS) if not is_terminating(d)]
        due = [wait for wait in waits if wait is not None]
        return min(due) if due else None

    def _reconcile(self, deployment: Json) -> float | None:
        """Reconcile one Deployment and return the requeue delay in seconds, if any."""
        sets = self._claim_replica_sets(deployment)
        new = rollout.current(deployment, sets)
        paused = bool(deployment["spec"].get("paused"))
        if new is None and not paused:
            new = self._create_replica_set(deployment, sets)
            if new is None:
                return 0.1
            sets.append(new)
        elif new is not None:
            new = self._sync_revision(deployment, new, sets)
        old = [s for s in sets if new is None or uid_of(s) != uid_of(new)]
        is_waiting = self._awaits_old_pods(deployment, old)
        if not is_waiting:
            self._resize(deployment, new, old)
        for expired in rollout.beyond_history_limit(deployment, old):
            self.objects.delete(REPLICA_SETS, expired)
        sets = self._claim_replica_sets(deployment)
        new = rollout.current(deployment, sets)
        status = rollout.status(deployment, new, sets, self.cluster.clock())
        # Write the revision with the status, as Kubernetes does. A separate write would bump the generation.
        number = {rollout.REVISION: str(rollout.revision(new))} if new is not None else {}
        self.objects.put_status(DEPLOYMENTS, deployment, status, number)
        # This controller does not watch pods, so no event tells it that the last old pod is gone.
        if is_waiting:
            return _OLD_PODS_POLL_S
        return rollout.deadline_in_s(deployment | {"status": status}, self.cluster.clock())

    def _awaits_old_pods(self, deployment: Json, old: Sequence[Json]) -> bool:
        """Whether a Recreate rollout must wait for pods of the *old* ReplicaSets to finish terminating.

        The pods themselves are checked, because a ReplicaSet's status does not count terminating pods.
        """
        is_recreate = dig(deployment, "spec", "strategy", "type") == "Recreate"
        if not is_recreate or any(one["spec"].get("replicas") for one in old):
            return False
        owners = set(map(uid_of, old))
        for pod in self.objects.all(PODS, namespace_of(deployment)):
            if (owner_of(pod) or {}).get("uid") in owners and not pods.is_finished(pod):
                return True
        return False

    def _claim_replica_sets(self, deployment: Json) -> list[Json]:
        """List the Deployment's ReplicaSets, adopting orphans that match its selector."""
        uid, found = uid_of(deployment), []
        selector = selectors.label_selector(deployment["spec"].get("selector"))
        for one in self.objects.all(REPLICA_SETS, namespace_of(deployment)):
            owner = owner_of(one)
            if (
                owner is None
                and selector.matches(one["metadata"].get("labels") or {})
                and not is_terminating(one)
            ):
                kept = one["metadata"].get("ownerReferences") or []
                patch = {"metadata": {"ownerReferences": [*kept, owner_reference(deployment)]}}
                found.append(self.objects.patch(REPLICA_SETS, one, patch))
            elif owner is not None and owner.get("uid") == uid:
                found.append(one)
        return found

    def _create_replica_set(self, deployment: Json, sets: Sequence[Json]) -> Json | None:
        """Create the ReplicaSet for the Deployment's current template.

        If its name is taken, increment `status.collisionCount` and return None.
        """
        collisions = int(dig(deployment, "status", "collisionCount") or 0)
        template_hash = rollout.template_hash(deployment["spec"]["template"], collisions)
        name = f"{name_of(deployment)}-{template_hash}"
        if self.objects.get(REPLICA_SETS, name, namespace_of(deployment)) is not None:
            status = {**(deployment.get("status") or {}), "collisionCount": collisions + 1}
            self.objects.put_status(DEPLOYMENTS, deployment, status)
            return None
        document = _replica_set(deployment, name, template_hash, sets)
        result = self.objects.create(REPLICA_SETS, document, namespace_of(deployment))
        if result["spec"]["replicas"]:
            message = f"Scaled up replica set {name} from 0 to {result['spec']['replicas']}"
            self.recorder.note(deployment, "ScalingReplicaSet", message)
        return result

    def _sync_revision(self, deployment: Json, new: Json, sets: Sequence[Json]) -> Json:
        """Give the ReplicaSet *new* the highest revision number of *sets*, and return the updated object.

        It also gets the Deployment's annotations and minReadySeconds.
        """
        current = new["metadata"].get("annotations") or {}
        newest = max((rollout.revision(s) for s in sets if uid_of(s) != uid_of(new)), default=0)
        wanted = dict(rollout.copied_annotations(deployment)) | _limits(deployment)
        # A rollback, such as `kubectl rollout undo`, makes an old ReplicaSet the current one. It gets a new
        # revision number, and its previous number moves to the history annotation.
        if rollout.revision(new) <= newest:
            wanted[rollout.REVISION] = str(newest + 1)
            if rollout.revision(new):
                before = [h for h in current.get(rollout.HISTORY, "").split(",") if h]
                wanted[rollout.HISTORY] = ",".join([*before, str(rollout.revision(new))])
        minimum = deployment["spec"].get("minReadySeconds")
        is_annotated = all(current.get(k) == v for k, v in wanted.items())
        if is_annotated and new["spec"].get("minReadySeconds") == minimum:
            return new
        patch = {"metadata": {"annotations": wanted}, "spec": {"minReadySeconds": minimum}}
        return self.objects.patch(REPLICA_SETS, new, patch)

    def _resize(self, deployment: Json, new: Json | None, old: Sequence[Json]) -> None:
        wanted = rollout.sizes(deployment, new, old)
        for one in [*([new] if new is not None else []), *old]:
            size = wanted.get(uid_of(one))
            before = int(one["spec"].get("replicas") or 0)
            if size is None or size == before:
                continue
            patch = {"spec": {"replicas": size}, "metadata": {"annotations": _limits(deployment)}}
            self.objects.patch(REPLICA_SETS, one, patch)
            way = "up" if size > before else "down"
            message = f"Scaled {way} replica set {name_of(one)} from {before} to {size}"
            self.recorder.note(deployment, "ScalingReplicaSet", message)


def _limits(deployment: Json) -> Json:
    limit = rollout.bounds(deployment)
    return {rollout.DESIRED: str(limit.replicas), rollout.MAX_REPLICAS: str(limit.replicas + limit.surge)}


def _replica_set(deployment: Json, name: str, template_hash: str, sets: Sequence[Json]) -> Json:
    """Build the ReplicaSet for a Deployment's current template, as large as replicas and maxSurge allow.

    With the Recreate strategy it starts at 0 while the existing *sets* still have replicas.
    """
    limit = rollout.bounds(deployment)
    spec = pods.deep_copy(deployment["spec"])
    template = spec["template"]
    meta = template.setdefault("metadata", {})
    meta["labels"] = {**(meta.get("labels") or {}), rollout.HASH: template_hash}
    selector = spec["selector"]
    selector["matchLabels"] = {**(selector.get("matchLabels") or {}), rollout.HASH: template_hash}
    total = sum(int(s["spec"].get("replicas") or 0) for s in sets)
    recreate = dig(deployment, "spec", "strategy", "type") == "Recreate"
    size = 0 if recreate and total else min(limit.replicas, max(0, limit.replicas + limit.surge - total))
    newest = max((rollout.revision(s) for s in sets), default=0)
    annotations = {**rollout.copied_annotations(deployment), **_limits(deployment)}
    annotations[rollout.REVISION] = str(newest + 1)
    return {
        "kind": "ReplicaSet",
        "apiVersion": "apps/v1",
        "metadata": {
            "name": name,
            "namespace": namespace_of(deployment),
            "labels": dict(meta["labels"]),
            "annotations": annotations,
            "ownerReferences": [owner_reference(deployment)],
        },
        "spec": {
            "replicas": size,
            "selector": selector,
            "template": template,
            **({"minReadySeconds": spec["minReadySeconds"]} if spec.get("minReadySeconds") else {}),
        },
    }
