"""Minimal MetalLB CRDs for embedded clusters.

An embedded cluster implements IPAddressPool and L2Advertisement itself, so it needs neither MetalLB's
schemas nor its webhook.
"""

from forge.plan.objects import Object

NAMESPACE = "metallb-system"
VERSION = "metallb.io/v1beta1"
KINDS = ("IPAddressPool", "L2Advertisement")


def definitions() -> tuple[Object, ...]:
    """Return MetalLB's namespace and CRDs."""
    namespace: Object = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    return (namespace, *map(_definition, KINDS))


def _definition(kind: str) -> Object:
    plural = f"{kind.lower()}s"
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1beta1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"plural": plural, "singular": kind.lower(), "kind": kind, "listKind": f"{kind}List"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.metallb.io"},
        "spec": {"group": "metallb.io", "scope": "Namespaced", "names": names, "versions": [version]},
    }
