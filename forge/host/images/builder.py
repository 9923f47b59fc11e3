"""Build a lab's images, in full or by a live update, which appends the changed files as one layer."""

from collections.abc import Callable, Sequence
from pathlib import Path

from forge.errors import OperationFailed
from forge.host.engine import Engine
from forge.host.images import live_update
from forge.host.images.append import AppendedImage
from forge.host.images.archive import Descriptor, SavedImage
from forge.host.images.build import build_image
from forge.host.images.records import ImageRecords
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ImageResource
from forge.plan.restarts.live_update import (
    EVERYTHING,
    ImageHistory,
    ImageVersion,
    changed_files,
    pending_update,
)
from forge.plan.restarts.patch_layer import LayerEntry, NeedsBuild
from forge.plan.values import Owner

type Save = Callable[[str, str, Progress, Cancel], SavedImage]
"""A function that saves an image to an archive, given the image's reference and id."""


class ImageBuilder:
    """Builds the lab's images, in full or by appending a layer.

    Attributes:
        appended: The images that this run made by a live update, by their id in the engine.
    """

    def __init__(self, engine: Engine, records: ImageRecords, save: Save) -> None:
        self._engine = engine
        self._records = records
        self._save = save
        self._writers: dict[str, live_update.LayerWriter] = {}
        self._previewed: dict[str, tuple[ImageResource, str, list[LayerEntry]]] = {}
        self.appended: dict[str, AppendedImage] = {}

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:
        """Build an image, by appending the changed files as a layer or in full, and return its id.

        For an image with live-update rules, the new version is also recorded in the image's history.
        """
        reference = wanted.reference
        recipe = wanted.build
        if recipe is None or recipe.live is None:
            return self._build_in_full(wanted, progress, cancel)
        sources = recipe.live
        history = self._records.history(reference)
        old_id = self._engine.image_id(reference) or ""
        update = pending_update(history, sources, old_id)
        if history is None or update is None or self.has_new_parent(wanted):
            new_id = self._build_in_full(wanted, progress, cancel)
            versions: tuple[ImageVersion, ...] = (ImageVersion(new_id, new_id, EVERYTHING),)
        # An interrupted run has already put these changes into the image.
        elif not update.changed:
            return old_id
        else:
            try:
                new_id = self._append(reference, old_id, self.next_layer(wanted, owner), progress, cancel)
            except NeedsBuild as reason:
                progress(f"building in full, because {reason}")
                new_id = self._build_in_full(wanted, progress, cancel)
            versions = history.versions
            if new_id != old_id:
                versions = (*versions, ImageVersion(new_id, new_id, update.restart))
        self._records.set_history(reference, ImageHistory(sources.other_inputs, sources.files, versions))
        return new_id

    def next_layer(self, wanted: ImageResource, owner: Owner) -> list[LayerEntry]:
        """Return the changed files that a live update would add to an image as a layer.

        The result is cached, so containers that get a copy of the files agree with the image even if the user
        saves a file again meanwhile. Raises NeedsBuild if only a full build can apply the changes.
        """
        reference = wanted.reference
        recipe = wanted.build
        history = self._records.history(reference)
        if recipe is None or recipe.live is None or history is None:
            raise NeedsBuild("the image has no live updates")
        image_id = history.versions[-1].id
        previewed = self._previewed.get(reference)
        if previewed is not None and previewed[:2] == (wanted, image_id):
            return previewed[2]
        changed = {path: history.files.get(path) for path in changed_files(history, recipe.live)}
        changes = live_update.read_changes(Path(recipe.context), recipe.live.rules, changed)
        writer = self._writers.setdefault(reference, live_update.LayerWriter(self._engine, reference))
        entries = writer.entries(image_id, changes, owner)
        self._previewed[reference] = (wanted, image_id, entries)
        return entries

    def has_new_parent(self, wanted: ImageResource) -> bool:
        """Return whether one of an image's parent images has changed since its last full build.

        The parents are the images of FROM, `COPY --from` and `RUN --mount=from`. The result is False if no
        earlier build is recorded. A parent that was pruned does not count, because a build would only pull it
        again.
        """
        recorded = self._records.parent_ids(wanted.reference)
        if not recorded:
            return False
        return any(now and now != then for now, then in zip(self._parent_ids(wanted), recorded, strict=False))

    def note_parents(self, wanted: ImageResource) -> None:
        if self._records.parent_ids(wanted.reference) is None:
            self._records.set_parent_ids(wanted.reference, self._parent_ids(wanted))

    def _parent_ids(self, wanted: ImageResource) -> list[str]:
        """Return the id of each parent image, or "" for a parent that the engine lacks.

        BuildKit does not tag the parents that it pulls.
        """
        parents = wanted.build.parents if wanted.build else ()
        try:
            ids = self._engine.image_ids(parents)
        except OperationFailed:  # an invalid reference, which the build reports with its line
            ids = {}
        return [ids.get(parent, "") for parent in parents]

    def _build_in_full(self, wanted: ImageResource, progress: Progress, cancel: Cancel) -> str:
        parent_ids = self._parent_ids(wanted)
        image_id = build_image(self._engine, wanted, progress, cancel)
        if not all(parent_ids):  # the build may have pulled them
            parent_ids = [old or new for old, new in zip(parent_ids, self._parent_ids(wanted), strict=True)]
        self._records.set_parent_ids(wanted.reference, parent_ids)
        return image_id

    def _append(
        self,
        reference: str,
        old_id: str,
        entries: Sequence[LayerEntry],
        progress: Progress,
        cancel: Cancel,
    ) -> str:
        def blobs_of(diff_ids: Sequence[str]) -> list[Descriptor]:
            known = self._records.layers()
            if not known.keys() >= set(diff_ids):
                known = self._save(reference, old_id, progress, cancel).layers()
            if not known.keys() >= set(diff_ids):
                raise NeedsBuild("the engine saves images in an unknown format")
            return [known[diff_id] for diff_id in diff_ids]

        progress("adding the changed files as a layer")
        new_id, appended = self._writers[reference].append(entries, blobs_of)
        self._records.add_layers({appended.diff_id: appended.layer})
        self._records.set_node_id(new_id, appended.node_id)
        self.appended.pop(old_id, None)
        self.appended[new_id] = appended
        return new_id
