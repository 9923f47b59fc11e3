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
    volume,
)
from forge.plan.fingerprint import keyed
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import PlanContext, ResourceKind
from forge.plan.resources import ClusterResource, StepResource
from forge.plan.values import Desired, Key
from forge.spec.model import Environment
from forge.stack import kind as step
from forge.stack.dependencies import reruns, with_dependencies
from forge.stack.flatten import flatten

Resolver: TypeAlias = "Callable[[Environment, PlanContext, Key], Desired]"
"""Optional hook of a kind whose values are known only during the run."""

KINDS: Mapping[str, ResourceKind] = {
    "network": network,
    "image": image,
    "volume": volume,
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
"""Each kind's module, in the order that plans list them."""


def desire(spec: Environment, context: PlanContext) -> dict[Key, Desired]:
    """Build every desired resource with its dependencies, in the order of KINDS."""
    desired = {
        d.key: keyed(d, context.key) for name in _used_kinds(spec) for d in KINDS[name].desire(spec, context)
    }
    return with_dependencies(spec, desired, steps(spec, context.files), context.files)


def steps(spec: Environment, files: Files | None = None) -> tuple[tuple[Key, StepResource], ...]:
    """List every cluster's steps in apply order. *files* is used to scan template files for references."""
    if not spec.spec.clusters:
        return ()
    return flatten(spec, files)


def resolve(spec: Environment, context: PlanContext, desired: Desired) -> Desired:
    """Resolve a resource's late values once its dependencies exist. Raises ForgeError."""
    if isinstance(desired.resource, StepResource):
        found = step.resolve(spec, context, desired.key, desired.resource)
        return _with_planned_edges(keyed(found, context.key), desired)
    resolved: Resolver | None = getattr(KINDS[desired.key.kind], "resolve", None)
    if resolved is None:
        return desired
    return _with_planned_edges(keyed(resolved(spec, context, desired.key), context.key), desired)


def clusters(desired: Mapping[Key, Desired]) -> dict[Key, ClusterResource]:
    return {k: d.resource for k, d in desired.items() if isinstance(d.resource, ClusterResource)}


def always_reruns(desired: Desired) -> bool:
    """Whether an update must run despite an unchanged fingerprint, as after a certificate's CA changed."""
    if desired.key.kind == "certificate":
        return True
    return (
        desired.key.kind == "step"
        and isinstance(desired.resource, StepResource)
        and reruns(desired.resource.step)
    )


def _with_planned_edges(resolved: Desired, planned: Desired) -> Desired:
    return replace(
        resolved,
        needs=planned.needs,
        follows=planned.follows,
        replaces_with=planned.replaces_with,
        start=planned.start,
    )


def _used_kinds(spec: Environment) -> Iterator[str]:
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
