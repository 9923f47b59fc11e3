"""The registry of resource kinds, and the desired resources that they produce together."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from importlib import import_module
from typing import TYPE_CHECKING

from forge.plan.fingerprint import keyed
from forge.plan.interfaces.resource_kind import (
    CheckedKind,
    LateKind,
    PlanContext,
    ResourceKind,
    SequenceKind,
    StoppableKind,
)
from forge.plan.resources import ClusterResource
from forge.plan.values import Desired, Key
from forge.spec.model import Environment
from forge.stack.order.dependencies import with_dependencies
from forge.stack.order.flatten import flatten
from forge.threads import IMPORT_LOCK

_MODULES = {
    "network": "forge.kinds.network",
    "image": "forge.kinds.image",
    "volume": "forge.kinds.volume",
    "authority": "forge.kinds.authority",
    "certificate": "forge.kinds.certificate",
    "secret": "forge.kinds.secret",
    "cluster": "forge.kinds.cluster",
    "routes": "forge.kinds.routes",
    "mirrors": "forge.kinds.mirrors",
    "balancer": "forge.kinds.load_balancer",
    "load": "forge.kinds.image_load",
    "certificate-secret": "forge.kinds.certificate_secret",
    "step": "forge.stack.step_kind",
    "service": "forge.kinds.service",
    "forward": "forge.kinds.forward",
    "link": "forge.kinds.link",
}
"""The module that implements each resource kind, in the same order as forge/plan/kinds.py."""


class _Kinds(Mapping[str, ResourceKind]):
    """A mapping from the name of a resource kind, such as `service`, to the module that implements it.

    Each module is imported on first use, because most labs have only a few kinds.
    """

    def __getitem__(self, name: str) -> ResourceKind:
        with IMPORT_LOCK:
            return import_module(_MODULES[name])

    def __iter__(self) -> Iterator[str]:
        return iter(_MODULES)

    def __len__(self) -> int:
        return len(_MODULES)


KINDS: Mapping[str, ResourceKind] = _Kinds()

if TYPE_CHECKING:  # mypy checks each module against its protocols here; `isinstance` sees only method names
    from forge.kinds import (
        authority,
        certificate,
        certificate_secret,
        cluster,
        forward,
        image,
        image_load,
        link,
        load_balancer,
        mirrors,
        network,
        routes,
        secret,
        service,
        volume,
    )
    from forge.stack import step_kind as step

    _ALL: tuple[ResourceKind, ...] = (
        network,
        image,
        volume,
        authority,
        certificate,
        secret,
        cluster,
        routes,
        mirrors,
        load_balancer,
        image_load,
        certificate_secret,
        step,
        service,
        forward,
        link,
    )
    _LATE: tuple[LateKind, ...] = (certificate, certificate_secret, step, service)
    _CHECKED: CheckedKind = routes
    _SEQUENCE: SequenceKind = step
    _STOPPABLE: tuple[StoppableKind, ...] = (cluster, service, forward)


def desire(spec: Environment, context: PlanContext) -> dict[Key, Desired]:
    """Return every resource that forge.yaml asks for, with its dependencies, in the order of KINDS."""
    desired = {
        d.key: keyed(d, context.key) for name in _used_kinds(spec) for d in KINDS[name].desire(spec, context)
    }
    return with_dependencies(spec, desired, flatten(spec, context.files), context.files)


def resolve(spec: Environment, context: PlanContext, desired: Desired) -> Desired:
    """Fill in the values of a resource that are known only once its dependencies exist.

    Examples are addresses and captures. A resource of a kind without such values is returned unchanged.
    Raises ForgeError.
    """
    kind = KINDS[desired.key.kind]
    if not isinstance(kind, LateKind):
        return desired
    return _with_planned_edges(keyed(kind.resolve(spec, context, desired), context.key), desired)


def clusters(desired: Mapping[Key, Desired]) -> dict[Key, ClusterResource]:
    return {k: d.resource for k, d in desired.items() if isinstance(d.resource, ClusterResource)}


def _with_planned_edges(resolved: Desired, planned: Desired) -> Desired:
    return replace(
        resolved,
        needs=planned.needs,
        follows=planned.follows,
        replaces_with=planned.replaces_with,
        start=planned.start,
        always_runs=planned.always_runs,
    )


def _used_kinds(spec: Environment) -> Iterator[str]:
    wanted = spec.spec
    used = {
        "authority": bool(wanted.certificates and wanted.certificates.authorities),
        "certificate": bool(wanted.certificates and wanted.certificates.leaves),
        "certificate-secret": bool(wanted.certificates),
        "secret": bool(wanted.secrets),
        "cluster": bool(wanted.clusters),
        "routes": bool(wanted.clusters),
        "mirrors": bool(wanted.clusters),
        "balancer": bool(wanted.clusters),
        "load": bool(wanted.clusters),
        "step": bool(wanted.clusters),
    }
    yield from (name for name in KINDS if used.get(name, True))
