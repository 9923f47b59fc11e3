"""`ClusterView`: a cached index of the objects and Helm releases that one cluster's steps declare."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from forge.errors import ForgeError, Interrupted
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import FIELD_MANAGER, Chart, HelmRelease, Object, ObjectRef
from forge.plan.resources import StepResource
from forge.plan.values import Key, Recorded
from forge.stack.expand import RenderedStep, expand_resource, rendered_so_far
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.objects.handover import release_of, with_manager
from forge.stack.objects.ignored_fields import may_have_placeholders, without_ceded_fields
from forge.stack.objects.inventory import Identity, StepInventory, build_inventory, identities
from forge.stack.objects.string_data import with_data_only
from forge.stack.step import StepType


class ClusterView:
    """Answers questions about the objects and releases that one cluster's steps declare, with caching.

    `step` is any step of the cluster. Make a new view once a capture or an input file has changed.
    """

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
        self._charts: dict[HelmRelease, Chart | None] = {}
        self._namespaces: dict[tuple[str, int], dict[str, list[tuple[StepType, Object]]]] = {}

    @cached_property
    def namespaces(self) -> DefaultNamespaces:
        records = (r for r in self._records.values() if r.objects or r.releases)
        return DefaultNamespaces(
            self.kube.namespace, (r for r in records if r.key.cluster == self._step.cluster)
        )

    @cached_property
    def inventory(self) -> StepInventory:
        """The objects, releases and outputs that all of the cluster's steps declare.

        The objects inside Helm charts are not included.
        """
        return self.inventory_of(self.steps)

    @cached_property
    def recorded_uids(self) -> frozenset[str]:
        return frozenset(ref.uid for record in self._records.values() for ref in record.objects)

    def inventory_of(self, steps: Iterable[StepResource]) -> StepInventory:
        return build_inventory(steps, self.lab, self._cancel, self.namespaces)

    def manifests(self, step: StepResource) -> list[Object]:
        """Return the objects that a step applies itself. Raises ForgeError if they are not known yet."""
        return [manifest for _, manifest in self.manifests_by_part(step)]

    def manifests_by_part(self, step: StepResource) -> list[tuple[StepType, Object]]:
        return [
            (rendered.step, with_data_only(self.namespaces.manifest(document.object)))
            for rendered in expand_resource(step)
            for document in rendered.step.documents(rendered.sources(step, self.lab, self._cancel))
        ]

    def to_apply(self, step: StepType, manifest: Object) -> Object:
        """Return the manifest to apply, without ignored or placeholder fields that another writer has set."""
        ref = ObjectRef.of(manifest)
        ignored = step.ignored_fields(ref)
        if (ignored or may_have_placeholders(manifest)) and (live := self.kube.get(*ref.address)):
            if self.leaves_its_chart(ref, live):  # the step inherits helm's fields, so it must set them
                live = with_manager(live, FIELD_MANAGER)
            return without_ceded_fields(manifest, live, ignored, FIELD_MANAGER)
        return manifest

    def leaves_its_chart(self, ref: ObjectRef, live: Object) -> bool:
        """Whether a live object belongs to one of the lab's Helm releases, whose chart has dropped it."""
        holder = release_of(live)
        return holder is not None and holder in self.namespaces.releases and self.has_left(ref, holder)

    def chart(self, release: HelmRelease) -> list[Object] | None:
        """Return the objects that a Helm release's chart renders, or [] if no step installs the release.

        Returns None if the chart cannot be rendered, or if a step that cannot be rendered yet may install the
        release.
        """
        if release not in self._helm_steps:
            return [] if self.inventory.has_every_release else None
        return chart.objects if (chart := self.rendered_chart(release)) else None

    def rendered_chart(self, release: HelmRelease) -> Chart | None:
        if release not in self._charts and release in self._helm_steps:
            resource, rendered = self._helm_steps[release]
            sources = rendered.sources(resource, self.lab, self._cancel)
            try:
                self._charts[release] = rendered.step.render_chart(release, sources)
            except Interrupted:
                raise
            except ForgeError:
                self._charts[release] = None
        return self._charts.get(release)

    def step_of(self, release: HelmRelease) -> StepType:
        return self._helm_steps[release][1].step

    def charted(self, releases: Iterable[HelmRelease]) -> frozenset[Identity]:
        return identities(ObjectRef.of(one) for release in releases for one in self.chart(release) or ())

    def has_left(self, ref: ObjectRef, release: HelmRelease) -> bool:
        """Whether a Helm release's chart is known not to contain the object.

        Returns False if the chart cannot be rendered.
        """
        return self.chart(release) is not None and ref.identity not in self.charted([release])

    def inventory_before(self, step: StepResource) -> StepInventory:
        return self.inventory_of(self.steps[: self._positions[step.stack, step.index]])

    def releases_after(self, step: StepResource) -> list[HelmRelease]:
        at = self._positions
        return [
            r for r, (s, _) in self._helm_steps.items() if at[s.stack, s.index] > at[step.stack, step.index]
        ]

    def namespace_for(self, resource: str, namespace: str | None) -> str:
        """Return the namespace in which a step looks for a resource such as `deploy/web`."""
        ref = None if namespace else self.kube.resolve(resource, "")
        return self.namespaces.ref(ref).namespace if ref else namespace or self.namespaces.current

    def find(self, resource: str, namespace: str | None, selector: str = "") -> tuple[Object, ...]:
        """Return the live objects that match a kubectl-style name, such as `deploy/web`, and a selector.

        Without a namespace, it also tries the namespaces that were the default when earlier steps ran.
        """
        if namespace or len(self.namespaces.in_use) == 1:
            return self.kube.find(resource, namespace, selector=selector)
        candidates = dict.fromkeys((self.namespace_for(resource, None), *self.namespaces.in_use))
        return next(
            filter(None, (self.kube.find(resource, one, selector=selector) for one in candidates)), ()
        )

    def resolve(self, resource: str, namespace: str | None) -> list[ObjectRef]:
        """Turn a kubectl-style name such as `deploy/web` into a list with one object reference.

        The list is empty if the cluster has no such kind. For a bare kind, the reference's name is empty.
        """
        ref = self.kube.resolve(resource, self.namespace_for(resource, namespace))
        return [ref] if ref else []

    def deleted_by(self, resource: StepResource) -> list[ObjectRef]:
        return _known_refs(resource, lambda step: step.deleted_objects(self))

    def patched_by(self, resource: StepResource) -> list[ObjectRef]:
        if not any(leaf.PATCHES for leaf in resource.step.leaves()):
            return []
        return _known_refs(resource, lambda step: step.patched_objects(self))

    @cached_property
    def labelled_namespaces(self) -> frozenset[str]:
        """The names of the Namespaces that `namespace` steps declare."""
        labelling = [step for step in self.steps if any(leaf.ADDS_LABELS for leaf in step.step.leaves())]
        names: set[str] = set()
        for step in labelling:
            names.update(
                name
                for name, parts in self.namespaces_of(step).items()
                if any(part.ADDS_LABELS for part, _ in parts)
            )
        return frozenset(names)

    def namespaces_of(self, step: StepResource) -> Mapping[str, list[tuple[StepType, Object]]]:
        """Return the manifests of the Namespaces that a step applies, by name, as far as they are known."""
        if (step.stack, step.index) not in self._namespaces:
            found: dict[str, list[tuple[StepType, Object]]] = {}
            for rendered in rendered_so_far(step):
                if rendered.step.copied_from():
                    continue
                with suppress(ForgeError):
                    for one in rendered.step.documents(rendered.sources(step, self.lab, self._cancel)):
                        if (one.object["apiVersion"], one.object["kind"]) == ("v1", "Namespace"):
                            manifest = self.namespaces.manifest(one.object)
                            found.setdefault(manifest["metadata"]["name"], []).append(
                                (rendered.step, manifest)
                            )
            self._namespaces[step.stack, step.index] = found
        return self._namespaces[step.stack, step.index]

    def captured_by(self, resource: StepResource) -> list[ObjectRef]:
        return _known_refs(resource, lambda step: step.captured_objects(self))

    @cached_property
    def steps(self) -> Sequence[StepResource]:
        return self._step.cluster_steps()

    @cached_property
    def _positions(self) -> dict[tuple[str, int], int]:
        return {(step.stack, step.index): position for position, step in enumerate(self.steps)}

    @cached_property
    def _helm_steps(self) -> dict[HelmRelease, tuple[StepResource, RenderedStep]]:
        return {
            self.namespaces.release(release): (resource, rendered)
            for resource in self.steps
            if any(leaf.helm_release() for leaf in resource.step.leaves())
            for rendered in rendered_so_far(resource)
            if (release := rendered.step.helm_release())
        }


def _known_refs(resource: StepResource, ask: Callable[[StepType], list[ObjectRef]]) -> list[ObjectRef]:
    """Call *ask* on a step, or on each inner step of a for-each, and return all the object references.

    It stops at the first step that cannot be rendered, and skips a step for which *ask* raises ForgeError.
    """
    found: list[ObjectRef] = []
    for rendered in rendered_so_far(resource):
        with suppress(ForgeError):
            found += ask(rendered.step)
    return found
