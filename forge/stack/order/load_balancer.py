"""Decide which steps must wait for MetalLB, so that the others run while it starts."""

from forge.plan.interfaces.files import Files
from forge.spec.stacks import ForEachStep, Step


def needs_load_balancer(step: Step, files: Files | None) -> bool:
    """Whether the step may need an assigned address, or MetalLB's CRDs or namespace."""
    return any(_in_metallb_namespace(leaf) or leaf.needs_load_balancer(files) for leaf in step.leaves())


def may_install_cni(step: Step, files: Files | None) -> bool:
    """Whether a step may be part of installing a CNI, and so may run before MetalLB is ready.

    That is so for a step type such as `helm` or `exec` outside MetalLB's namespace, and for any step that
    needs no load balancer.
    """
    if not isinstance(step, ForEachStep) and step.may_install_cni():
        return not _in_metallb_namespace(step)
    return not needs_load_balancer(step, files)


def _in_metallb_namespace(step: Step) -> bool:
    return "metallb" in (getattr(step, "namespace", None) or "")
