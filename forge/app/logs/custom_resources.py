"""Read a cluster's custom resources for a log bundle. An operator reports its failures only in them."""

from collections.abc import Collection

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.spec.redaction.values import without_secrets

_IDENTITY = ("name", "namespace", "uid", "generation", "deletionTimestamp", "finalizers", "ownerReferences")


def custom_kinds(kube: Kube) -> dict[str, bool]:
    """Return the name of each CRD, such as `widgets.example.org`, and whether it is namespaced."""
    definitions = kube.find("customresourcedefinitions.apiextensions.k8s.io", None)
    return {one["metadata"]["name"]: one["spec"]["scope"] == "Namespaced" for one in definitions}


def custom_resources(
    kube: Kube, kind: str, namespaces: Collection[str], only_uids: Collection[str] | None = None
) -> list[Object]:
    """Return the identity and status of one kind's objects. The namespace "" stands for all."""
    found = [live for namespace in namespaces for live in kube.select(kind, namespace)]
    return [_summary(live) for live in found if only_uids is None or live["metadata"]["uid"] in only_uids]


def _summary(live: Object) -> Object:
    """Leave out the spec, labels and annotations, which may hold secrets that Forge cannot recognize."""
    metadata = {key: value for key, value in live["metadata"].items() if key in _IDENTITY}
    summary = {"apiVersion": live["apiVersion"], "kind": live["kind"], "metadata": metadata}
    return summary | ({"status": without_secrets(live["status"], ("object",))} if "status" in live else {})
