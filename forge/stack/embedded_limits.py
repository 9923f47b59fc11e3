"""Explain a step's failure when it needs a kind or a kubectl verb that the embedded runtime lacks.

Remote charts and URLs are not checked, so that planning a new lab needs no network.
"""

from collections.abc import Iterable
from contextlib import suppress

from forge.errors import ForgeError
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import StepResource
from forge.spec.suggestions import nearest
from forge.stack.expand import expand_resource
from forge.threads import IMPORT_LOCK

_BUILT_IN_GROUPS = frozenset(
    f"{name}.k8s.io"
    for name in (
        "admissionregistration",
        "apiregistration",
        "certificates",
        "flowcontrol.apiserver",
        "networking",
        "node",
        "resource",
        "scheduling",
        "storage",
    )
)
"""The built-in API groups with a dot in their name, in which the embedded runtime may lack a kind.

Other groups under k8s.io, such as the Gateway API's, may come from CRDs.
"""
_UNSERVED_KINDS = frozenset({
    "APIService", "Binding", "CSIDriver", "CSINode", "CSIStorageCapacity", "CertificateSigningRequest",
    "ClusterTrustBundle", "ComponentStatus", "ControllerRevision", "CronJob", "DaemonSet", "DeviceClass",
    "DeviceTaintRule", "Eviction", "FlowSchema", "HorizontalPodAutoscaler", "IPAddress", "Ingress",
    "IngressClass", "Job", "LimitRange", "MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding",
    "MutatingWebhookConfiguration", "PersistentVolume", "PersistentVolumeClaim", "PodCertificateRequest",
    "PodDisruptionBudget", "PodTemplate", "PriorityClass", "PriorityLevelConfiguration",
    "ReplicationController", "ResourceClaim", "ResourceClaimTemplate", "ResourceQuota", "ResourceSlice",
    "RuntimeClass", "ServiceCIDR", "StatefulSet", "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding", "ValidatingWebhookConfiguration", "VolumeAttachment",
    "VolumeAttributesClass",
})  # fmt: skip
"""The kinds that Kubernetes has, and the embedded runtime has not."""


def embedded_limit(resource: StepResource, lab: LabAdapters, cancel: Cancel) -> str:
    """Return advice if a step needs something that the embedded runtime lacks, and otherwise ""."""
    missing: set[str] = set()
    with suppress(ForgeError):  # the step reports its own errors
        for rendered in expand_resource(resource):
            missing.update(rendered.step.missing_on_embedded(rendered.sources(resource, lab, cancel)))
    for name in sorted(missing - _UNSERVED_KINDS):
        if name.isidentifier() and (meant := nearest(name, _served_kinds() | _UNSERVED_KINDS)):
            return f'Forge knows no built-in kind "{name}": did you mean "{meant}"?'
    return _advice(missing)


def limit_of_requests(resources: Iterable[str]) -> str:
    """Return advice if Kubernetes has some of these resources, which clients have missed, or else ""."""
    plurals = set()
    for kind in map(str.lower, _UNSERVED_KINDS):
        plurals.add(
            f"{kind[:-1]}ies" if kind.endswith("y") else f"{kind}es" if kind.endswith("s") else f"{kind}s"
        )
    return _advice(name for name in resources if name in plurals or name.startswith("pods/"))


def _advice(missing: Iterable[str]) -> str:
    names = ", ".join(sorted(missing))
    return names and f"the embedded runtime has no {names}: use KIND, with --runtime docker"


def unserved_kinds(objects: Iterable[Object]) -> set[str]:
    used = {ObjectRef.of(found).identity[:2] for found in objects}
    return {kind for group, kind in used if "." not in group or group in _BUILT_IN_GROUPS} - _served_kinds()


def _served_kinds() -> set[str]:
    with IMPORT_LOCK:
        from forge.embedded.api.resources import BUILTIN  # other runtimes never load the embedded API

    return {resource.kind for resource in BUILTIN}


def has_cel_engine() -> bool:
    with IMPORT_LOCK:
        from forge.embedded.cel_engines import installed_engine

    return installed_engine() is not None
