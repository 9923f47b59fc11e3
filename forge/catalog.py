"""The registry of resource kinds, and the desired resources that they produce together."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import TypeAlias

from forge.kinds import (
    authority,
    certificate,
    certificate_secret,
    cluster,
    image,
    image_load,
    load_balancer,
    network,
    secret,
    service,
)
from forge.kinds.steps import kind as step
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import PlanContext, ResourceKind
from forge.plan.resources import ClusterResource, StepResource
from forge.plan.values import Desired, Key
from forge.spec.model import Environment
from forge.stack.dependencies import RERUN_TYPES, with_dependencies
from forge.stack.flatten import flatten

Settle: TypeAlias = "Callable[[Environment, PlanContext, Key], Desired]"
"""What a kind whose values may come late has beside its four verbs."""

KINDS: Mapping[str, ResourceKind] = {
    "network": network,
    "image": image,
    "authority": authority,
    "certificate": certificate,
    "secret": secret,
    "cluster": cluster,
    "balancer": load_balancer,
    "load": image_load,
    "certificate-secret": certificate_secret,
    "step": step,
    "service": service,
}
"""kind -> its module, in the order in which plans list them."""


def desire(spec: Environment, context: PlanContext) -> dict[Key, Desired]:
    """Everything the file asks for, by key, in the order of KINDS, with all it waits for."""
    desired = {d.key: d for name in _used(spec) for d in KINDS[name].desire(spec, context)}
    return with_dependencies(spec, desired, steps(spec, context.files), context.files)


def steps(spec: Environment, files: Files | None = None) -> tuple[tuple[Key, StepResource], ...]:
    """Every step of every cluster, as the file has it, in the order in which it is applied. files: where
    template files are read for what they read in turn."""
    if not spec.spec.clusters:
        return ()
    return flatten(spec, files)


def settle(spec: Environment, context: PlanContext, desired: Desired) -> Desired:
    """The thing with all its values, now that what it is made of is there. Raises ForgeError."""
    settled: Settle | None = getattr(KINDS[desired.key.kind], "resolve", None)
    return desired if settled is None else _kept(settled(spec, context, desired.key), desired)


def clusters(desired: Mapping[Key, Desired]) -> dict[Key, ClusterResource]:
    """The clusters among what is wanted."""
    return {k: d.resource for k, d in desired.items() if isinstance(d.resource, ClusterResource)}


def looks(desired: Desired) -> bool:
    """Whether doing it again may find something new although its own text is the same: a certificate's
    authority may be another one now."""
    if desired.key.kind == "certificate":
        return True
    return (
        desired.key.kind == "step"
        and isinstance(desired.resource, StepResource)
        and (desired.resource.step.type in RERUN_TYPES)
    )


def _kept(settled: Desired, planned: Desired) -> Desired:
    """With the edges that were planned."""
    return replace(
        settled,
        needs=planned.needs,
        follows=planned.follows,
        replaces_with=planned.replaces_with,
        start=planned.start,
    )


def _used(spec: Environment) -> Iterator[str]:
    wanted = spec.spec
    used = {
        "authority": bool(wanted.certificates and wanted.certificates.authorities),
        "certificate": bool(wanted.certificates and wanted.certificates.leaves),
        "certificate-secret": bool(wanted.certificates and wanted.certificates.leaves),
        "secret": bool(wanted.secrets),
        "cluster": bool(wanted.clusters),
        "balancer": bool(wanted.clusters),
        "load": bool(wanted.clusters),
        "step": bool(wanted.clusters),
    }
    yield from (name for name in KINDS if used.get(name, True))
