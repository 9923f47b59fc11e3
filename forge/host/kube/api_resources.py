"""API resources, and kubectl's rules for resolving `deploy/web` or `widgets.example.org/x` to one.

A type is a plural, singular, kind or short name, optionally followed by version and group. If several groups
match, the first one in discovery order wins.
"""

from collections.abc import Iterable
from functools import cached_property
from urllib.parse import quote

from praxis_frozen import Frozen

CRD = "CustomResourceDefinition"


class ApiResource(Frozen):
    """A Kubernetes resource type: one kind in one API version, with its names and URL paths.

    DynamicClient accepts it in place of its own Resource. `group` is empty for the core group, and `listable`
    is false for create-only kinds such as TokenReview.
    """

    group: str
    version: str
    kind: str
    plural: str
    singular: str = ""
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    listable: bool = True

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str = "", name: str | None = "", sub: str = "") -> str:
        """Return the URL path of this resource's collection, of one object, or of its subresource *sub*.

        With an empty *namespace*, a collection's path covers all namespaces.
        """
        parts = [f"/apis/{self.group}" if self.group else "/api", self.version]
        if self.namespaced and namespace:
            parts += ["namespaces", quote(namespace, safe="")]
        return "/".join([*parts, self.plural, *filter(None, (quote(name or "", safe=":"), sub))])

    @property
    def aliases(self) -> frozenset[str]:
        """The lower-case type names that refer to this resource."""
        return frozenset(filter(None, (self.plural, self.singular, self.kind.lower(), *self.short_names)))


class ResourceIndex:
    """A list of Kubernetes resource types, which can be searched by kind or by kubectl-style name.

    The first match wins, so the list must be in the API's discovery order, preferred versions first.
    """

    def __init__(self, resources: Iterable[ApiResource]) -> None:
        self.resources = tuple(resources)
        self._by_kind: dict[tuple[str, str], ApiResource] = {}
        for resource in self.resources:
            self._by_kind.setdefault((resource.api_version, resource.kind), resource)

    def kind(self, api_version: str, kind: str) -> ApiResource | None:
        """Look up a resource by a manifest's apiVersion and kind."""
        return self._by_kind.get((api_version, kind))

    def resolve(self, text: str) -> ApiResource | None:
        """Look up a resource by a type name such as `deploy`, `deployments.apps` or `deployment.v1.apps`."""
        alias, _, rest = text.lower().partition(".")
        for resource in self._by_alias.get(alias, ()):
            if rest in ("", resource.group, f"{resource.version}.{resource.group}"):
                return resource
        return None

    @cached_property
    def _by_alias(self) -> dict[str, list[ApiResource]]:
        found: dict[str, list[ApiResource]] = {}
        for resource in self.resources:
            for alias in resource.aliases:
                found.setdefault(alias, []).append(resource)
        return found


def split(resource: str) -> tuple[str, str]:
    """Split `deployment/web` into type and name. The name is empty for a bare type."""
    kind, _, name = resource.strip().partition("/")
    return kind.strip(), name.strip()


def _builtin() -> tuple[ApiResource, ...]:
    rows = """
        v1 Namespace namespaces ns cluster
        v1 ConfigMap configmaps cm
        v1 Secret secrets
        v1 Service services svc
        v1 ServiceAccount serviceaccounts sa
        v1 Pod pods po
        v1 Node nodes no cluster
        v1 Event events ev
        v1 Endpoints endpoints ep
        v1 PersistentVolumeClaim persistentvolumeclaims pvc
        apps/v1 Deployment deployments deploy
        apps/v1 ReplicaSet replicasets rs
        apps/v1 StatefulSet statefulsets sts
        apps/v1 DaemonSet daemonsets ds
        batch/v1 Job jobs
        batch/v1 CronJob cronjobs cj
        rbac.authorization.k8s.io/v1 Role roles
        rbac.authorization.k8s.io/v1 RoleBinding rolebindings
        rbac.authorization.k8s.io/v1 ClusterRole clusterroles cluster
        rbac.authorization.k8s.io/v1 ClusterRoleBinding clusterrolebindings cluster
        networking.k8s.io/v1 NetworkPolicy networkpolicies netpol
        networking.k8s.io/v1 Ingress ingresses ing
        policy/v1 PodDisruptionBudget poddisruptionbudgets pdb
        apiextensions.k8s.io/v1 CustomResourceDefinition customresourcedefinitions crd crds cluster
        admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration validatingwebhookconfigurations cluster
        admissionregistration.k8s.io/v1 MutatingWebhookConfiguration mutatingwebhookconfigurations cluster
        coordination.k8s.io/v1 Lease leases
    """
    found = []
    for row in rows.strip().splitlines():
        api_version, kind, plural, *rest = row.split()
        group, _, version = api_version.rpartition("/")
        short = tuple(alias for alias in rest if alias != "cluster")
        found.append(
            ApiResource(group, version, kind, plural, kind.lower(), short, namespaced="cluster" not in rest)
        )
    return tuple(found)


BUILTIN = ResourceIndex(_builtin())
"""The common API resources that every Kubernetes cluster serves, so that a lookup needs no request."""
