"""API resource descriptors (names, verbs, subresources) and the table of built-in resources.

Resources with the same `storage` name share their objects: core and events.k8s.io Events, or the versions of
a CRD.
"""

import base64
import hashlib
from dataclasses import dataclass, field

from forge.embedded.api import status
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.schema.model import Schema
from forge.embedded.api.tables.printers import Column
from praxis_frozen import Frozen

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
CREATE_ONLY = ("create",)


class ScalePaths(Frozen):
    """The JSON paths at which an object holds the values of its scale subresource.

    `spec` leads to the desired replicas, `status` to the current ones, and the optional `selector` to the
    label selector.
    """

    spec: str
    status: str
    selector: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class CustomVersion:
    """One served version of a CRD.

    If the version is deprecated, `warning` is sent as a Warning header with every successful response.
    """

    definition: str
    schema: Schema
    openapi: Json
    storage_version: str
    columns: tuple[Column, ...]
    scale: ScalePaths | None = None
    selectable: tuple[str, ...] = ()
    warning: str = ""
    terminating: bool = False
    spec: Json = field(default_factory=dict)


class Subresource(Frozen):
    """A subresource. `group` and `version` are set when they differ from the parent's, as for Scale."""

    name: str
    kind: str
    verbs: tuple[str, ...] = ("get", "patch", "update")
    group: str = ""
    version: str = ""


class Resource(Frozen):
    """One version of an API resource. `custom` is set if a CRD defines it."""

    group: str
    version: str
    plural: str
    kind: str
    namespaced: bool = True
    singular: str = ""
    list_kind: str = ""
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[Subresource, ...] = ()
    storage_group: str | None = None
    custom: CustomVersion | None = None

    @property
    def storage(self) -> str:
        """The resource's name in the object store, such as `pods` or `deployments.apps`."""
        group = self.group if self.storage_group is None else self.storage_group
        return status.qualified_name(self.plural, group)

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def lists(self) -> str:
        """The kind of this resource's lists, such as `PodList`."""
        return self.list_kind or f"{self.kind}List"

    def subresource(self, name: str) -> Subresource | None:
        return next((s for s in self.subresources if s.name == name), None)


def storage_hash(group: str, version: str, kind: str) -> str:
    """Compute storageVersionHash as kube-apiserver does."""
    if kind == "CustomResourceDefinition":
        # Kubernetes 1.32 still stores CRDs in this version.
        version = "v1beta1"
    digest = hashlib.sha256(f"{group}/{version}/{kind}".encode()).digest()
    return base64.b64encode(digest[:8]).decode()


def _status(kind: str) -> Subresource:
    return Subresource("status", kind)


def _scale() -> Subresource:
    return Subresource("scale", "Scale", group="autoscaling", version="v1")


_TOKEN = Subresource("token", "TokenRequest", CREATE_ONLY, "authentication.k8s.io", "v1")
_NAMESPACE_VERBS = ("create", "delete", "get", "list", "patch", "update", "watch")
_RBAC = "rbac.authorization.k8s.io"


def _reviews() -> tuple[Resource, ...]:
    authorization, authentication = "authorization.k8s.io", "authentication.k8s.io"
    rows = [
        (authorization, "LocalSubjectAccessReview", True),
        (authorization, "SelfSubjectAccessReview", False),
        (authorization, "SelfSubjectRulesReview", False),
        (authorization, "SubjectAccessReview", False),
        (authentication, "SelfSubjectReview", False),
        (authentication, "TokenReview", False),
    ]
    return tuple(
        Resource(group, "v1", kind.lower() + "s", kind, namespaced=namespaced, verbs=CREATE_ONLY)
        for group, kind, namespaced in rows
    )


BUILTIN: tuple[Resource, ...] = (
    Resource("", "v1", "configmaps", "ConfigMap", short_names=("cm",)),
    Resource("", "v1", "endpoints", "Endpoints", singular="endpoints", short_names=("ep",)),
    Resource("", "v1", "events", "Event", short_names=("ev",)),
    Resource(
        "", "v1", "namespaces", "Namespace", namespaced=False, short_names=("ns",), verbs=_NAMESPACE_VERBS,
        subresources=(Subresource("finalize", "Namespace", ("update",)), _status("Namespace")),
    ),
    Resource(
        "", "v1", "nodes", "Node", namespaced=False, short_names=("no",), subresources=(_status("Node"),),
    ),
    Resource(
        "", "v1", "pods", "Pod", short_names=("po",), categories=("all",),
        subresources=(Subresource("log", "Pod", ("get",)), _status("Pod")),
    ),
    Resource("", "v1", "secrets", "Secret"),
    Resource("", "v1", "serviceaccounts", "ServiceAccount", short_names=("sa",), subresources=(_TOKEN,)),
    Resource(
        "", "v1", "services", "Service", short_names=("svc",), categories=("all",),
        subresources=(_status("Service"),),
    ),
    Resource(
        "apps", "v1", "deployments", "Deployment", short_names=("deploy",), categories=("all",),
        subresources=(_scale(), _status("Deployment")),
    ),
    Resource(
        "apps", "v1", "replicasets", "ReplicaSet", short_names=("rs",), categories=("all",),
        subresources=(_scale(), _status("ReplicaSet")),
    ),
    Resource("events.k8s.io", "v1", "events", "Event", short_names=("ev",), storage_group=""),
    Resource("networking.k8s.io", "v1", "networkpolicies", "NetworkPolicy", short_names=("netpol",)),
    Resource(_RBAC, "v1", "clusterrolebindings", "ClusterRoleBinding", namespaced=False),
    Resource(_RBAC, "v1", "clusterroles", "ClusterRole", namespaced=False),
    Resource(_RBAC, "v1", "rolebindings", "RoleBinding"),
    Resource(_RBAC, "v1", "roles", "Role"),
    Resource("storage.k8s.io", "v1", "storageclasses", "StorageClass", namespaced=False, short_names=("sc",)),
    Resource(
        "apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition",
        namespaced=False,
        short_names=("crd", "crds"), categories=("api-extensions",),
        subresources=(_status("CustomResourceDefinition"),),
    ),
    Resource("coordination.k8s.io", "v1", "leases", "Lease"),
    Resource("discovery.k8s.io", "v1", "endpointslices", "EndpointSlice"),
    *_reviews(),
)  # fmt: skip

# kube-apiserver's discovery order. Custom groups follow, sorted by name.
GROUP_ORDER = (
    "", "apps", "events.k8s.io", "authentication.k8s.io", "authorization.k8s.io", "networking.k8s.io",
    _RBAC, "storage.k8s.io", "apiextensions.k8s.io", "coordination.k8s.io", "discovery.k8s.io",
)  # fmt: skip
