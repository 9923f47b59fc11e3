"""Which objects the steps of a cluster name, so that what one of them drops another may take over. Pure.

Steps are known by their place, and a step that is put in moves all after it: each then drops the objects
of the one that moved into its place. Such an object must stay: it is still named, only elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache

from forge.errors import ForgeError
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
from forge.stack.manifests import identity, read

Identity = tuple[str, str, str, str]
"""Group, kind, namespace (empty where none is said), name."""


@dataclass(frozen=True, slots=True)
class StepInventory:
    """objects, releases: what is named. unknown: types of steps whose objects cannot be known now."""

    objects: frozenset[Identity]
    unknown: frozenset[str]
    releases: frozenset[HelmRelease] = frozenset()

    def has(self, ref: ObjectRef) -> bool:
        """Whether that object is among them; one without a namespace is in `default`, if it is in any."""
        group = ref.api_version.rpartition("/")[0]
        spaces = {ref.namespace, "" if ref.namespace in ("", "default") else ref.namespace}
        return any((group, ref.kind, space, ref.name) in self.objects for space in spaces)


ManifestBuilder = Callable[[UrlStep | KustomizeStep], bytes]
"""The manifest that such a step applies. Raises ForgeError where it cannot be had."""


def build_inventory(steps: Iterable[StepResource], files: Files, built: ManifestBuilder) -> StepInventory:
    """What all these steps name, each with its own scope."""
    found: set[Identity] = set()
    releases: set[HelmRelease] = set()
    unknown: set[str] = set()
    for step in steps:
        try:
            for leaf in expand_step(step.step, lambda step=step: step.scope):  # type: ignore[misc]  # a default keeps its own
                if isinstance(leaf.step, HelmStep):
                    releases.add(HelmRelease(leaf.step.namespace or "", leaf.step.release))
                found.update(_step_objects(leaf, files, built))
        except ForgeError:  # it is told when its turn comes
            unknown.add(step.step.type)
    return StepInventory(frozenset(found), frozenset(unknown), frozenset(releases))


def _step_objects(leaf: RenderedStep, files: Files, built: ManifestBuilder) -> Iterator[Identity]:
    step = leaf.step
    match step:
        case ManifestStep():
            for name in list_manifests(step.path, files):
                yield from _manifest_objects(files.read(name))
        case TemplateManifestStep():
            yield from _manifest_objects(render_file(step.path, leaf.scope, files).encode())
        case UrlStep() | KustomizeStep():
            yield from _manifest_objects(built(step))
        case DeploymentStep():
            yield "apps", "Deployment", step.namespace or "default", step.name
        case ServiceStep():
            yield "", "Service", step.namespace or "default", step.name
        case ConfigMapStep():
            yield "", "ConfigMap", step.namespace or "default", step.name
        case SecretStep():
            yield "", "Secret", step.namespace or "default", step.name
        case MetallbAutoPoolStep():
            yield "metallb.io", "IPAddressPool", "metallb-system", step.name
            yield "metallb.io", "L2Advertisement", "metallb-system", f"{step.name}-l2"
        case _:
            return


@lru_cache(maxsize=512)  # the same files are asked for by each step that drops something
def _manifest_objects(data: bytes) -> tuple[Identity, ...]:
    return tuple(identity(document.object) for document in read([("manifest", data)]))
