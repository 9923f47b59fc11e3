"""List the objects and releases that a cluster's steps declare, so that pruning spares them.

Steps are keyed by position. Inserting one moves objects to later keys, and those objects must not be
deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache

from forge.errors import ForgeError
from forge.plan import metallb
from forge.plan.interfaces.files import Files
from forge.plan.objects import HelmRelease, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.spec.steps import (
    ConfigMapStep,
    CoreDnsForwardStep,
    DeploymentStep,
    HelmStep,
    KubeconfigStep,
    KustomizeStep,
    ManifestStep,
    MetallbAutoPoolStep,
    SecretStep,
    ServiceStep,
    Step,
    TemplateFileStep,
    TemplateManifestStep,
    UrlStep,
)
from forge.stack.directories import list_manifests
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.fingerprint import render_file
from forge.stack.manifests import read
from forge.stack.namespaces import DefaultNamespaces

Identity = tuple[str, str, str, str]
"""Group, kind, namespace (empty if cluster-scoped) and name."""


@dataclass(frozen=True, slots=True)
class StepInventory:
    """Declared objects and releases. `unknown` holds the types of steps that cannot be rendered yet."""

    objects: frozenset[Identity]
    unknown: frozenset[str]
    releases: frozenset[HelmRelease]
    outputs: frozenset[StepOutput]
    refs: tuple[ObjectRef, ...]

    def has(self, ref: ObjectRef) -> bool:
        return ref.identity in self.objects


def identities(refs: Iterable[ObjectRef]) -> frozenset[Identity]:
    """List each ref with and without its namespace, since only the cluster knows the scope of a kind."""
    return frozenset(one.identity for ref in refs for one in (ref, replace(ref, namespace="")))


def step_output(step: Step) -> StepOutput | None:
    if isinstance(step, TemplateFileStep | KubeconfigStep):
        return StepOutput("file", step.target)
    return StepOutput("zone", step.zone) if isinstance(step, CoreDnsForwardStep) else None


ManifestBuilder = Callable[[UrlStep | KustomizeStep], bytes]
"""Returns the manifest of a url or kustomize step, or raises ForgeError."""


def build_inventory(
    steps: Iterable[StepResource], files: Files, built: ManifestBuilder, namespaces: DefaultNamespaces
) -> StepInventory:
    """Collect the objects and releases that the steps declare."""
    found: list[ObjectRef] = []
    releases: set[HelmRelease] = set()
    outputs: set[StepOutput] = set()
    unknown: set[str] = set()
    for step in steps:
        try:
            for rendered in expand_step(step.step, lambda step=step: step.scope):  # type: ignore[misc]  # the default binds the loop variable
                if isinstance(rendered.step, HelmStep):
                    releases.add(namespaces.release(rendered.step))
                if output := step_output(rendered.step):
                    outputs.add(output)
                found.extend(map(namespaces.ref, _step_objects(rendered, files, built)))
        except ForgeError:  # reported when that step runs
            unknown.add(step.step.type)
    return StepInventory(
        identities(found), frozenset(unknown), frozenset(releases), frozenset(outputs), tuple(found)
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
            yield ObjectRef("apps/v1", "Deployment", step.namespace or "", step.name)
        case ServiceStep():
            yield ObjectRef("v1", "Service", step.namespace or "", step.name)
        case ConfigMapStep():
            yield ObjectRef("v1", "ConfigMap", step.namespace or "", step.name)
        case SecretStep():
            yield ObjectRef("v1", "Secret", step.namespace or "", step.name)
        case MetallbAutoPoolStep():
            yield ObjectRef(metallb.VERSION, "IPAddressPool", "metallb-system", step.name)
            yield ObjectRef(metallb.VERSION, "L2Advertisement", "metallb-system", f"{step.name}-l2")
        case _:
            return


@lru_cache(maxsize=512)  # every step that prunes parses the same files
def _manifest_objects(data: bytes) -> tuple[ObjectRef, ...]:
    return tuple(ObjectRef.of(document.object) for document in read([("manifest", data)]))
