"""List the objects that would be lost if a namespace were deleted."""

from typing import Final

from forge.host.kube.api_resources import ApiResource
from forge.host.kube.apply import object_ref
from forge.host.kube.discovery import ResourceDiscovery
from forge.host.kube.session import METADATA_LIST, ApiSession
from forge.plan.objects import Object, ObjectRef
from forge.threads import parallel_map

_WORKERS = 8
_TELEMETRY_KINDS: Final = frozenset(
    {("", "Event"), ("events.k8s.io", "Event"), ("metrics.k8s.io", "PodMetrics")}
)
_DEFAULT_OBJECTS: Final = frozenset(
    {
        ("ConfigMap", "kube-root-ca.crt"),
        ("ConfigMap", "openshift-service-ca.crt"),
        ("ServiceAccount", "default"),
    }
)
"""Objects that controllers create in every namespace."""
_ACCOUNT_ANNOTATION: Final = "kubernetes.io/service-account.name"
"""The annotation that marks a Secret as a ServiceAccount's token.

Kubernetes before 1.24 created such Secrets automatically.
"""


def list_user_objects(
    session: ApiSession, discovery: ResourceDiscovery, namespace: str, selector: str
) -> tuple[ObjectRef, ...]:
    """List the objects of every kind in a namespace, optionally only those that match a label *selector*.

    Left out are Events, PodMetrics, objects that are being deleted, and those that Kubernetes creates in
    every namespace, such as the default ServiceAccount.
    """
    kinds: dict[tuple[str, str], ApiResource] = {}
    for resource in discovery.fetch().resources:
        if resource.namespaced and resource.listable:
            kinds.setdefault((resource.group, resource.kind), resource)

    def list_kind(resource: ApiResource) -> list[ObjectRef]:
        action = f"list {resource.plural} in namespace {namespace}"
        items = session.list(
            resource.path(namespace), action, accept=METADATA_LIST, label_selector=selector or None
        )
        return [
            object_ref(item, resource) for item in items if not is_default_or_terminating(resource.kind, item)
        ]

    resources = [resource for kind, resource in kinds.items() if kind not in _TELEMETRY_KINDS]
    return tuple(ref for refs in parallel_map(list_kind, resources, _WORKERS) for ref in refs)


def is_default_or_terminating(kind: str, item: Object) -> bool:
    meta = item["metadata"]
    account = (meta.get("annotations") or {}).get(_ACCOUNT_ANNOTATION)
    return (
        bool(meta.get("deletionTimestamp"))
        or (kind, meta["name"]) in _DEFAULT_OBJECTS
        or (kind == "Secret" and account == "default")
    )
