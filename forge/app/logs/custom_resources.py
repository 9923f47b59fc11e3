"""Read a cluster's custom resources for a log bundle. An operator reports its failures only in them."""

from collections.abc import Collection

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.plan.reports.object_diff import masked_manifest


def custom_kinds(kube: Kube) -> dict[str, bool]:
    """Return the name of each CRD, such as `widgets.example.org`, and whether it is namespaced."""
    definitions = kube.find("customresourcedefinitions.apiextensions.k8s.io", None)
    return {one["metadata"]["name"]: one["spec"]["scope"] == "Namespaced" for one in definitions}


def custom_resources(
    kube: Kube, kind: str, namespaces: Collection[str], only_uids: Collection[str] | None = None
) -> list[Object]:
    """Return the masked objects of one kind. The namespace "" stands for the whole cluster."""
    found = [live for namespace in namespaces for live in kube.select(kind, namespace)]
    return [
        masked_manifest(live) for live in found if only_uids is None or live["metadata"]["uid"] in only_uids
    ]
