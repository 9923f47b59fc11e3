"""An in-process client with which the kubelet and controllers read and write Kubernetes objects.

Reads return shared documents that must not be modified. Writes go through `api.local`. Nothing awaits, so a
read followed by a write is atomic.
"""

from typing import Any

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.local import LocalClient
from forge.embedded.api.machinery.values import Json, ObjectKey
from forge.embedded.api.operations import strategy
from forge.embedded.api.operations.deletes import DeleteOptions
from forge.embedded.api.resources import Resource
from praxis_frozen import Frozen

PODS = "pods"
NODES = "nodes"
SERVICES = "services"
CONFIG_MAPS = "configmaps"
SECRETS = "secrets"
DEPLOYMENTS = "deployments.apps"
REPLICA_SETS = "replicasets.apps"
ENDPOINTS = "endpoints"
LEASES = "leases.coordination.k8s.io"
SLICES = "endpointslices.discovery.k8s.io"


def meta(document: Json) -> Json:
    found: Json = document["metadata"]
    return found


def name_of(document: Json) -> str:
    return str(document["metadata"]["name"])


def namespace_of(document: Json) -> str:
    return str(document["metadata"].get("namespace", ""))


def uid_of(document: Json) -> str:
    return str(document["metadata"].get("uid", ""))


def is_terminating(document: Json) -> bool:
    """Return whether the object has a deletionTimestamp."""
    return bool(document["metadata"].get("deletionTimestamp"))


def owner_of(document: Json) -> Json | None:
    """Return the controller owner reference, if any."""
    references = document["metadata"].get("ownerReferences") or []
    return next((r for r in references if r.get("controller")), None)


def owner_reference(owner: Json) -> Json:
    """Build a controller owner reference to *owner*."""
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": name_of(owner),
        "uid": uid_of(owner),
        "controller": True,
        "blockOwnerDeletion": True,
    }


class ObjectClient(Frozen):
    """An in-process API client for controllers, which writes as the field manager `manager`.

    Its methods identify a resource by its name in the store, such as `pods` or `deployments.apps`.
    """

    cluster: Cluster
    manager: str

    def get(self, storage: str, name: str, namespace: str = "") -> Json | None:
        found = self.cluster.store.get(ObjectKey(storage, namespace, name))
        return found.object if found else None

    def all(self, storage: str, namespace: str = "") -> list[Json]:
        """List objects sorted by namespace and name."""
        return [record.object for record in self.cluster.store.records(storage, namespace)]

    def create(self, storage: str, document: Json, namespace: str = "") -> Json:
        """Apply defaults to *document* and create it.

        The caller must not use *document* afterwards. Raises ApiError.
        """
        resource = self._resource(storage)
        strategy.of(resource).default(document)
        return self._client.create(resource, document, namespace)

    def put_status(self, storage: str, document: Json, status: Json, annotations: Json | None = None) -> bool:
        """Replace an object's status and add *annotations* to it, in one update.

        Returns False without writing if *document* already has both, or the object was deleted or replaced.
        Raises ApiError.
        """
        current = meta(document).get("annotations") or {}
        added = {k: v for k, v in (annotations or {}).items() if current.get(k) != v}
        if document.get("status") == status and not added:
            return False
        stored = self.cluster.store.get(ObjectKey(storage, namespace_of(document), name_of(document)))
        if stored is None or stored.object["metadata"]["uid"] != uid_of(document):
            return False
        own = stored.copy()
        own["status"] = status
        if added:
            meta(own)["annotations"] = (meta(own).get("annotations") or {}) | added
        self._client.update_status(self._resource(storage), own)
        return True

    def patch(self, storage: str, document: Json, patch: Json) -> Json:
        """Apply a merge patch. Raises ApiError."""
        return self._client.patch(self._resource(storage), name_of(document), patch, namespace_of(document))

    def delete(self, storage: str, document: Json, grace_s: int | None = None) -> None:
        """Delete an object, with its UID as a precondition. Raises ApiError."""
        opts = DeleteOptions(grace_s=grace_s, uid=uid_of(document))
        self._client.delete(self._resource(storage), name_of(document), namespace_of(document), opts)

    @property
    def _client(self) -> LocalClient:
        return LocalClient(self.cluster, self.manager)

    def _resource(self, storage: str) -> Resource:
        found: Any = self.cluster.registry.stored(storage)
        if found is None:
            raise LookupError(f"{storage} is not served")
        resource: Resource = found
        return resource
