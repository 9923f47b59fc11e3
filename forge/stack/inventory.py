"""List the objects and releases that a cluster's steps declare, so that pruning spares them.

Steps are keyed by position. Inserting one moves objects to later keys, and those objects must not be
deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache

from forge.errors import ForgeError
from forge.plan import metallb
from forge.plan.interfaces.files import Files
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.resources import StepResource
from forge.spec.steps import (
    ConfigMapStep,
    DeploymentStep,
    HelmStep,
    KustomizeStep,
    ManifestStep,
    MetallbAutoPoolStep,
    SecretStep,
    ServiceStep,
    TemplateManifestStep,
    UrlStep,
)
from forge.stack.directories import list_manifests
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.fingerprint import render_file
from forge.stack.manifests import read

Identity = tuple[str, str, str, str]
"""Group, kind, namespace (empty if unset) and name."""


@dataclass(frozen=True, slots=True)
class StepInventory:
    """Declared objects and releases. `unknown` holds the types of steps that cannot be rendered yet."""

    objects: frozenset[Identity]
    unknown: frozenset[str]
    releases: frozenset[HelmRelease] = frozenset()
    refs: tuple[ObjectRef, ...] = field(default=(), compare=False)

    def has(self, ref: ObjectRef) -> bool:
        """Whether the object is declared. A declaration without a namespace also matches `default`."""
        group = ref.api_version.rpartition("/")[0]
        spaces = {ref.namespace, "" if ref.namespace in ("", "default") else ref.namespace}
        return any((group, ref.kind, space, ref.name) in self.objects for space in spaces)


ManifestBuilder = Callable[[UrlStep | KustomizeStep], bytes]
"""Returns the manifest of a url or kustomize step, or raises ForgeError."""


def build_inventory(steps: Iterable[StepResource], files: Files, built: ManifestBuilder) -> StepInventory:
    """Collect the objects and releases that the steps declare."""
    found: list[ObjectRef] = []
    releases: set[HelmRelease] = set()
    unknown: set[str] = set()
    for step in steps:
        try:
            for rendered in expand_step(step.step, lambda step=step: step.scope):  # type: ignore[misc]  # the default binds the loop variable
                if isinstance(rendered.step, HelmStep):
                    releases.add(HelmRelease(rendered.step.namespace or "", rendered.step.release))
                found.extend(_step_objects(rendered, files, built))
        except ForgeError:  # reported when that step runs
            unknown.add(step.step.type)
    return StepInventory(
        frozenset(ref.identity for ref in found), frozenset(unknown), frozenset(releases), tuple(found)
    )


def _step_objects(rendered: RenderedStep, files: Files, built: ManifestBuilder) -> Iterator[ObjectRef]:
    step = rendered.step
    match step:
        case ManifestStep():
            for name in list_manifests(step.path, files):
                yield from _manifest_objects(files.read(name))
        case TemplateManifestStep():
            yield from _manifest_objects(render_file(step.path, rendered.scope, files).encode())
        case UrlStep() | KustomizeStep():
            yield from _manifest_objects(built(step))
        case DeploymentStep():
            yield ObjectRef("apps/v1", "Deployment", step.namespace or "default", step.name)
        case ServiceStep():
            yield ObjectRef("v1", "Service", step.namespace or "default", step.name)
        case ConfigMapStep():
            yield ObjectRef("v1", "ConfigMap", step.namespace or "default", step.name)
        case SecretStep():
            yield ObjectRef("v1", "Secret", step.namespace or "default", step.name)
        case MetallbAutoPoolStep():
            yield ObjectRef(metallb.VERSION, "IPAddressPool", "metallb-system", step.name)
            yield ObjectRef(metallb.VERSION, "L2Advertisement", "metallb-system", f"{step.name}-l2")
        case _:
            return


@lru_cache(maxsize=512)  # every step that prunes parses the same files
def _manifest_objects(data: bytes) -> tuple[ObjectRef, ...]:
    return tuple(ObjectRef.of(document.object) for document in read([("manifest", data)]))
