"""The Kubernetes API interface that Grid depends on, with its resource kinds and error type.

Objects are plain JSON dicts; `grid.crd` parses them into models.
"""

from collections.abc import AsyncIterator, Mapping
from typing import Any, Protocol

from grid.contract.names import CRD_VERSION, GROUP
from grid.contract.names import FIELD_MANAGER as FIELD_MANAGER  # noqa: PLC0414 (a re-export)
from praxis_frozen import Frozen

Document = dict[str, Any]

# The server ends a watch after this long.
WATCH_S = 60


class ResourceKind(Frozen):
    """A kind's API group, version and plural. `group` is empty for the core API."""

    name: str
    group: str
    version: str
    plural: str
    namespaced: bool = False

    def path(self, namespace: str = "", name: str = "", subresource: str = "") -> str:
        """Return the URL path of an object, or of the collection if *name* is empty."""
        api = f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"
        scope = f"/namespaces/{namespace}" if self.namespaced and namespace else ""
        parts = [part for part in (name, subresource) if part]
        return "/".join([f"{api}{scope}/{self.plural}", *parts])

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version


GRID_NETWORK = ResourceKind("GridNetwork", GROUP, CRD_VERSION, "gridnetworks")
GRID_SITE = ResourceKind("GridSite", GROUP, CRD_VERSION, "gridsites")
INFERENCE_PROVIDER = ResourceKind("InferenceProvider", GROUP, CRD_VERSION, "inferenceproviders")
CONFIG_MAP = ResourceKind("ConfigMap", "", "v1", "configmaps", namespaced=True)
LEASE = ResourceKind("Lease", "coordination.k8s.io", "v1", "leases", namespaced=True)
POD = ResourceKind("Pod", "", "v1", "pods", namespaced=True)
SECRET = ResourceKind("Secret", "", "v1", "secrets", namespaced=True)
SERVICE = ResourceKind("Service", "", "v1", "services", namespaced=True)
ENDPOINT_SLICE = ResourceKind("EndpointSlice", "discovery.k8s.io", "v1", "endpointslices", namespaced=True)
DEPLOYMENT = ResourceKind("Deployment", "apps", "v1", "deployments", namespaced=True)
STATEFUL_SET = ResourceKind("StatefulSet", "apps", "v1", "statefulsets", namespaced=True)
EVENT = ResourceKind("Event", "events.k8s.io", "v1", "events", namespaced=True)


_MAX_MESSAGE = 256


class ObjectList(Frozen):
    """The result of a list call, with the resourceVersion to start a watch from."""

    items: tuple[Document, ...]
    resource_version: str


class WatchEvent(Frozen):
    """One watch event. verb: ADDED, MODIFIED, DELETED or BOOKMARK."""

    verb: str
    document: Document

    @property
    def resource_version(self) -> str:
        return str(self.document.get("metadata", {}).get("resourceVersion", ""))


class KubeError(Exception):
    """A Kubernetes API call failed.

    status: the HTTP status, or 0 without a usable response, in which case a write may have been applied.
    retry_after_s: the Retry-After header, if any.
    message: the server's human-readable detail.
    """

    def __init__(
        self, status: int, reason: str, retry_after_s: float | None = None, message: str = ""
    ) -> None:
        self.status = status
        self.reason = reason
        self.retry_after_s = retry_after_s
        self.message = message[:_MAX_MESSAGE]
        super().__init__(f"{self.brief}: {self.message}" if message else self.brief)

    @property
    def brief(self) -> str:
        """The status and reason without the server's variable message, suitable for comparison."""
        return f"{self.status} {self.reason}" if self.status else self.reason

    @property
    def is_missing(self) -> bool:
        return self.status == 404

    @property
    def is_forbidden(self) -> bool:
        return self.status == 403

    @property
    def is_conflict(self) -> bool:
        return self.status == 409

    @property
    def is_gone(self) -> bool:
        """Whether the resourceVersion has expired, so the caller must relist."""
        return self.status == 410


class KubeApi(Protocol):
    """One cluster's Kubernetes API. Every call has a timeout and raises KubeError on failure."""

    async def get(self, kind: ResourceKind, name: str, namespace: str = "") -> Document: ...

    async def list(
        self,
        kind: ResourceKind,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> ObjectList:
        """List all objects that match the label *selector* and optional *name*, following pagination."""
        ...

    def watch(
        self,
        kind: ResourceKind,
        resource_version: str,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[WatchEvent]:
        """Yield events after *resource_version* until the stream ends. Fails with 410 if it has expired."""
        ...

    async def apply(self, kind: ResourceKind, document: Document, subresource: str = "") -> Document:
        """Server-side apply *document*, forcing ownership of conflicting fields."""
        ...

    async def create(self, kind: ResourceKind, document: Document) -> Document: ...

    async def replace(self, kind: ResourceKind, document: Document) -> Document:
        """Update an object. Fails with 409 if the document's resourceVersion is out of date."""
        ...

    async def delete(self, kind: ResourceKind, name: str, namespace: str = "", version: str = "") -> None:
        """Delete an object, if it exists.

        If *version* is given, fails with 409 if the object has another resourceVersion.
        """
        ...
