"""Decide which steps must wait for MetalLB, so that the others run while it starts."""

from __future__ import annotations

from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.spec.steps import CaptureStep, ForEachStep, ManifestStep, Step, TemplateManifestStep, WaitStep
from forge.stack.directories import list_manifests

_OPAQUE = frozenset({"url", "helm", "kustomize", "exec", "delete"})
_INDEPENDENT = frozenset({"configmap", "secret", "deployment", "service", "template-file", "kubeconfig"})


def needs_load_balancer(step: Step, files: Files | None) -> bool:
    """Whether the step may need an assigned address, or MetalLB's CRDs or namespace. When in doubt, it does.

    Creating a LoadBalancer Service does not: it gets its address once the pool exists.
    """
    namespace = getattr(step, "namespace", None) or ""
    if "metallb" in namespace or "{{" in namespace:
        return True
    match step:
        case ForEachStep():
            return any(needs_load_balancer(inner, files) for inner in step.steps)
        case CaptureStep():
            return not (step.resource.startswith("service/") and step.jsonpath == "{.spec.clusterIP}")
        case ManifestStep() | TemplateManifestStep():
            try:
                return files is None or any(
                    b"metallb" in files.read(f) for f in list_manifests(step.path, files)
                )
            except ForgeError:
                return True  # the path is a template, or an earlier step writes the file
        case _:
            return step.type not in _INDEPENDENT


def may_install_cni(step: Step, files: Files | None) -> bool:
    """Whether the step can be part of a CNI's installation: nothing shows that it needs MetalLB."""
    if "metallb" in (getattr(step, "namespace", None) or ""):
        return False
    if isinstance(step, WaitStep):
        return "loadBalancer" not in step.condition
    return step.type in _OPAQUE or not needs_load_balancer(step, files)
