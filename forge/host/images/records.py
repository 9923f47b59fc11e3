"""Store the ids, layers, build inputs and live-update history of a lab's images in its cache folder.

A missing or damaged file counts as empty. The image is then loaded into the nodes again, or rebuilt in full
and its containers restarted, so old code is not left running. The exception is the record of an image's
parent images. Without it they count as unchanged, so that an image without that record is not rebuilt.
"""

import json
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from forge.host import cache_files
from forge.host.images.archive import Descriptor
from forge.plan.restarts.live_update import ImageHistory, ImageVersion

_NODE_IDS = "node-images.json"
_LAYERS = "image-layers.json"
_HISTORIES = "image-histories.json"
_INPUTS = "image-inputs.json"
_PARENTS = "image-parents.json"


class ImageRecords:
    """A lab's cached records of its images' ids, layers, histories, inputs and parents.

    Thread-safe. Methods that write raise OperationFailed FG0756.
    """

    def __init__(self, cache: Path) -> None:
        self._cache = cache

    def node_id(self, image_id: str) -> str:
        """Return the id under which KIND nodes list the image that has *image_id* in the container engine.

        That is *image_id* itself unless another id was recorded.
        """
        return str(self._read(_NODE_IDS).get(image_id, image_id))

    def set_node_id(self, image_id: str, node_id: str) -> None:
        self._update(_NODE_IDS, {image_id: node_id})

    def layers(self) -> dict[str, Descriptor]:
        """Return the recorded OCI descriptors of image layers, as `docker save` writes them, by diff id.

        A diff id is the digest of a layer's uncompressed content.
        """
        return self._read(_LAYERS)

    def add_layers(self, layers: Mapping[str, Descriptor]) -> None:
        self._update(_LAYERS, layers)

    def as_label(self, image_ids: Collection[str], layers: Mapping[str, Descriptor]) -> str:
        """Return the JSON value of the label that describes the images preloaded in a cached node image.

        It holds *layers*, and the recorded ids under which KIND nodes list the images *image_ids*. A later
        lab reads the label, so that it can use the images without running `docker save` again.
        """
        known = self._read(_NODE_IDS)
        node_ids = {image_id: known[image_id] for image_id in image_ids if image_id in known}
        return json.dumps({"nodeIds": node_ids, "layers": layers}, separators=(",", ":"))

    def add_label(self, label: str) -> None:
        """Record the image ids and layers from a cached node image's label, which `as_label` wrote.

        An invalid label is ignored. The entries are valid for any lab, since the ids are digests of content.
        """
        try:
            stored = json.loads(label)
            node_ids = dict(stored["nodeIds"])
            layers = dict(stored["layers"])
        except KeyError, TypeError, ValueError:
            return
        for name, entries in ((_LAYERS, layers), (_NODE_IDS, node_ids)):
            if entries.keys() - self._read(name).keys():
                self._update(name, entries)

    def history(self, reference: str) -> ImageHistory | None:
        node_ids = self._read(_NODE_IDS)
        try:
            stored = self._read(_HISTORIES)[reference]
            versions = tuple(
                ImageVersion(image_id, node_ids.get(image_id, image_id), tuple(restart))
                for image_id, restart in stored["versions"]
            )
            return ImageHistory(stored["otherInputs"], dict(stored["files"]), versions) if versions else None
        except KeyError, TypeError, ValueError:
            return None

    def set_history(self, reference: str, history: ImageHistory) -> None:
        stored = {
            "otherInputs": history.other_inputs,
            "files": dict(history.files),
            "versions": [[version.id, version.restart] for version in history.versions],
        }
        self._update(_HISTORIES, {reference: stored})

    def parent_ids(self, reference: str) -> list[str] | None:
        """Return the ids that an image's parents had at its last full build, if they are known."""
        stored = self._read(_PARENTS).get(reference)
        return stored if isinstance(stored, list) else None

    def set_parent_ids(self, reference: str, ids: list[str]) -> None:
        self._update(_PARENTS, {reference: ids})

    def changed_inputs(self, reference: str, inputs: Mapping[str, str]) -> list[str]:
        """Return the build inputs that were added, edited or removed since the image's last build.

        The list is empty if no earlier build is recorded.
        """
        stored = self._read(_INPUTS).get(reference)
        if not isinstance(stored, dict):
            return []
        return sorted(path for path in stored.keys() | inputs.keys() if stored.get(path) != inputs.get(path))

    def set_inputs(self, reference: str, inputs: Mapping[str, str]) -> None:
        self._update(_INPUTS, {reference: inputs})

    def _read(self, name: str) -> dict[str, Any]:
        return cache_files.read(self._cache / name)

    def _update(self, name: str, entries: Mapping[str, object]) -> None:
        cache_files.update(self._cache / name, entries)
