"""Find the unchanged steps that must run again because another step changes their objects or files."""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

from forge.errors import ForgeError
from forge.plan.objects import FILE, FOUND_FILE, Object, ObjectRef
from forge.plan.resources import StepResource
from forge.plan.values import Key, Recorded
from forge.stack.helm.storage import last_revisions
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.drift import is_helm_ref
from forge.stack.objects.inventory import identities


class StepOverlaps:
    """Indexes the steps of one running cluster by the objects, outputs and capture keys they touch.

    Args:
        declared: The keys of the resources of all clusters, because a command may change the objects of
            another cluster.
    """

    def __init__(
        self,
        view: ClusterView,
        steps: Mapping[Key, StepResource],
        records: Mapping[Key, Recorded],
        declared: Collection[Key],
    ) -> None:
        self._view = view
        self._steps = steps
        self._records = records
        self._declared = declared
        self._position = {key: index for index, key in enumerate(steps)}
        self._manifests: dict[Key, dict[Hashable, Object]] = {}
        self._writers: dict[Hashable, list[Key]] = defaultdict(list)
        self._followers: dict[Hashable, list[Key]] = defaultdict(list)
        self._patchers: dict[Hashable, list[Key]] = defaultdict(list)
        self._editors: dict[str, list[Key]] = defaultdict(list)
        for key in declared:
            for edit in records[key].edits if key in records else ():
                self._editors[edit.applied_by].append(key)
        for key, step in steps.items():
            for item in self._recorded(key):
                self._writers[item].append(key)
            patched = view.patched_by(step)
            for item in identities(patched):
                self._patchers[item].append(key)
            for ref in (*view.deleted_by(step), *view.captured_by(step), *patched):
                self._followers[view.namespaces.ref(ref).identity].append(key)

    def affected_by(self, key: Key, *, is_edited: bool) -> Iterator[Key]:
        """Yield the other steps that must run if step *key* runs or is removed.

        *is_edited* says that the step itself has changed. Only then are its charts rendered for the
        comparison.
        """
        yield from self._linked_by_edits(key, is_edited=is_edited)
        step, declared = self._steps.get(key), set[Hashable]()
        if step is not None:
            inventory = self._view.inventory_of([step])
            declared = {*inventory.objects, *inventory.outputs, *inventory.releases, *step.writes}
            is_last = self._position[key] == len(self._steps) - 1
            releases = inventory.releases if is_edited and not is_last else ()
            charted = [ObjectRef.of(one) for release in releases for one in self._view.chart(release) or ()]
            changed = (*charted, *self._view.deleted_by(step), *self._view.patched_by(step))
            # An edited label also changes what later steps apply for that Namespace.
            may_skip = not (is_edited and any(leaf.ADDS_LABELS for leaf in step.step.leaves()))
            for item in declared | identities(changed):
                later = (other for other in self._writers.get(item, ()) if self._is_later(other, key))
                yield from (
                    other for other in later if not (may_skip and self._is_identical(item, key, other))
                )
            yield from self._later_followers(key, (*inventory.refs, *charted, *self._view.patched_by(step)))
            if is_edited:
                yield from self._up_to_a_patch(key, inventory.objects)
        for item in self._recorded(key) - declared:
            for other in self._writers.get(item, ()):
                if other != key and not self._is_superseded(other, key, declared):
                    yield other

    def _up_to_a_patch(self, key: Key, objects: Collection[Hashable]) -> Iterator[Key]:
        """Yield the earlier steps of each object that is patched before the step *key* applies it.

        Only running them all again shows which patched fields the edited step still overwrites.
        """
        for item in objects:
            if patches := [other for other in self._patchers.get(item, ()) if self._is_later(key, other)]:
                yield from patches
                yield from (other for other in self._writers.get(item, ()) if self._is_later(key, other))

    def _linked_by_edits(self, key: Key, *, is_edited: bool) -> Iterator[Key]:
        """Yield the steps that must run with step *key*, because an `exec` command edits a step's objects.

        If a command has edited the objects of step *key*, that command is yielded, to repeat its edits. If
        step *key* is itself such a command, the steps whose objects it edited are yielded, so that it never
        sees its own earlier result. An unchanged command with `unless` needs no such reset.
        """
        yield from (other for other in self._editors.get(str(key), ()) if other != key)
        step = self._steps.get(key)
        commands = [leaf for leaf in step.step.leaves() if leaf.RUNS_COMMAND] if step else []
        is_guarded = bool(commands) and all(leaf.may_be_edited() for leaf in commands)
        if key in self._records and (is_edited or not is_guarded):
            writers = {edit.applied_by for edit in self._records[key].edits} - {str(key)}
            yield from (other for other in map(Key.parse, sorted(writers)) if other in self._declared)

    def _is_superseded(self, key: Key, by: Key, declared: set[Hashable]) -> bool:
        """Whether step *key* only installs releases that the later step *by* upgrades again anyway."""
        objects = self._records[key].objects
        releases = last_revisions(objects)
        is_only_helm = bool(releases) and all(map(is_helm_ref, objects))
        return is_only_helm and declared.issuperset(releases) and self._is_later(by, key)

    def _later_followers(self, key: Key, declared: tuple[ObjectRef, ...]) -> Iterator[Key]:
        charted = filter(is_helm_ref, self._records[key].objects) if key in self._records else ()
        for ref in map(self._view.namespaces.ref, (*declared, *charted)):
            for item in (ref.identity, replace(ref, name="").identity):
                yield from (other for other in self._followers.get(item, ()) if self._is_later(other, key))

    def _recorded(self, key: Key) -> set[Hashable]:
        if (record := self._records.get(key)) is None:
            return set()
        return {
            *(ref.identity for ref in record.objects),
            *(one._replace(kind=FILE) if one.kind == FOUND_FILE else one for one in record.outputs),
            *record.releases,
            *record.captures,
        }

    def _is_later(self, key: Key, than: Key) -> bool:
        return self._position[key] > self._position[than]

    def _is_identical(self, item: Hashable, *keys: Key) -> bool:
        """Whether two steps apply the same manifest for the object *item*, as is common for a Namespace."""
        for key in (key for key in keys if key not in self._manifests):
            self._manifests[key] = {}
            with suppress(ForgeError):
                for manifest in () if self._steps[key].reads else self._view.manifests(self._steps[key]):
                    self._manifests[key] |= dict.fromkeys(identities([ObjectRef.of(manifest)]), manifest)
        first, second = (self._manifests[key].get(item) for key in keys)
        return first is not None and first == second
