"""What the steps of one cluster declare, computed on demand and cached."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from forge.errors import ForgeError, Interrupted
from forge.kinds.steps.documents import build_manifest, read_path, step_documents
from forge.kinds.steps.helm_chart import render_chart
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.resources import StepResource
from forge.plan.values import Key, Recorded
from forge.spec.steps import CaptureStep, DeleteStep, HelmStep
from forge.stack.expand import RenderedStep, expand_step, leaf_steps
from forge.stack.inventory import Identity, StepInventory, build_inventory, identities
from forge.stack.namespaces import DefaultNamespaces


def rendered_steps(resource: StepResource, *types: str) -> Iterator[RenderedStep]:
    """Yield the step's parts of these types, as far as they can be rendered yet."""
    if any(leaf.type in types for leaf in leaf_steps(resource.step)):
        with suppress(ForgeError):
            yield from (r for r in expand_step(resource.step, lambda: resource.scope) if r.step.type in types)


class ClusterView:
    """`step` is any step of the cluster. Make a new view once a capture or an input file has changed."""

    def __init__(
        self,
        step: StepResource,
        lab: LabAdapters,
        kube: Kube,
        records: Mapping[Key, Recorded],
        cancel: Cancel,
    ) -> None:
        self.kube = kube
        self.lab = lab
        self.files = lab.files.within(step.root)
        self._step = step
        self._records = records
        self._cancel = cancel
        self._charts: dict[HelmRelease, list[Object] | None] = {}

    @cached_property
    def namespaces(self) -> DefaultNamespaces:
        records = (r for r in self._records.values() if r.objects or r.releases)
        return DefaultNamespaces(
            self.kube.namespace, (r for r in records if r.key.cluster == self._step.cluster)
        )

    @cached_property
    def inventory(self) -> StepInventory:
        """What all steps declare, without the contents of charts."""
        return self.inventory_of(self._steps)

    def inventory_of(self, steps: Iterable[StepResource]) -> StepInventory:
        return build_inventory(
            steps,
            self.files,
            lambda step: build_manifest(step, self.lab, self.files, self._cancel, step.type),
            self.namespaces,
        )

    def manifests(self, step: StepResource) -> list[Object]:
        """Return the objects that a step applies itself. Raises ForgeError if they are not known yet."""
        return [
            self.namespaces.manifest(document.object)
            for rendered in expand_step(step.step, lambda: step.scope)
            for document in step_documents(rendered, self.lab, self.files, self._cancel, rendered.name)
        ]

    def chart(self, release: HelmRelease) -> list[Object] | None:
        """Return the objects of a release's chart: none if no step has it, None if it cannot be rendered."""
        if release not in self._helm_steps:
            return None if self.inventory.unknown & {"helm", "for-each"} else []
        if release not in self._charts:
            resource, step = self._helm_steps[release]
            try:
                self._charts[release] = render_chart(step, release, resource, self.lab, self._cancel)
            except Interrupted:
                raise
            except ForgeError:
                self._charts[release] = None
        return self._charts[release]

    def charted(self, releases: Iterable[HelmRelease]) -> frozenset[Identity]:
        return identities(ObjectRef.of(one) for release in releases for one in self.chart(release) or ())

    def has_left(self, ref: ObjectRef, release: HelmRelease) -> bool:
        """Whether the release's chart is known not to have the object."""
        return self.chart(release) is not None and ref.identity not in self.charted([release])

    def inventory_before(self, step: StepResource) -> StepInventory:
        return self.inventory_of(self._steps[: self._positions[step.stack, step.index]])

    def releases_after(self, step: StepResource) -> list[HelmRelease]:
        at = self._positions
        return [
            r for r, (s, _) in self._helm_steps.items() if at[s.stack, s.index] > at[step.stack, step.index]
        ]

    def namespace_for(self, resource: str, namespace: str | None) -> str:
        """Return the namespace that a step means by `deploy/web`."""
        ref = None if namespace else self.kube.resolve(resource, "")
        return self.namespaces.ref(ref).namespace if ref else namespace or self.namespaces.current

    def find(self, resource: str, namespace: str | None) -> tuple[Object, ...]:
        """Look up objects to read. Without a namespace, also try those that were the default earlier."""
        if namespace or len(self.namespaces.in_use) == 1:
            return self.kube.find(resource, namespace)
        candidates = dict.fromkeys((self.namespace_for(resource, None), *self.namespaces.in_use))
        return next(filter(None, (self.kube.find(resource, one) for one in candidates)), ())

    def targets(self, step: DeleteStep | CaptureStep) -> list[ObjectRef]:
        """Return the objects that a step names. A bare type gives a ref without a name."""
        if isinstance(step, DeleteStep) and step.path is not None:
            documents = read_path(step.path, self.files)
            return [self.namespaces.ref(ObjectRef.of(d.object, step.namespace or "")) for d in documents]
        resource = step.resource or ""
        ref = self.kube.resolve(resource, self.namespace_for(resource, step.namespace))
        return [ref] if ref else []

    def targets_of(self, resource: StepResource, step_type: str) -> list[ObjectRef]:
        """Return the known targets of the step's `delete` or `capture` parts."""
        found: list[ObjectRef] = []
        for rendered in rendered_steps(resource, step_type):
            if isinstance(rendered.step, DeleteStep | CaptureStep):
                with suppress(ForgeError):
                    found += self.targets(rendered.step)
        return found

    @cached_property
    def _steps(self) -> Sequence[StepResource]:
        return self._step.cluster_steps()

    @cached_property
    def _positions(self) -> dict[tuple[str, int], int]:
        return {(step.stack, step.index): position for position, step in enumerate(self._steps)}

    @cached_property
    def _helm_steps(self) -> dict[HelmRelease, tuple[StepResource, HelmStep]]:
        return {
            self.namespaces.release(rendered.step): (resource, rendered.step)
            for resource in self._steps
            for rendered in rendered_steps(resource, "helm")
            if isinstance(rendered.step, HelmStep)
        }
