"""Record which files a live update has copied into a service's running container.

Without this record, `up` would replace the container because its image is outdated, and would take the copied
files for data that the service wrote.
"""

from collections.abc import Iterable
from pathlib import Path

from forge.host import cache_files
from forge.plan.values import Observed


class CopiedFiles:
    """The record of the files that live updates copied into containers, in a lab's cache."""

    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "cache/copied-files.json"

    def image_id(self, service: Observed) -> str:
        """Return the id of the image whose files the container has now, counting live updates."""
        return self._read(service)[0]

    def paths(self, service: Observed) -> set[str]:
        return self._read(service)[1]

    def record(self, service: Observed, image_id: str, paths: Iterable[str] = ()) -> None:
        """Record that a service's container now matches *image_id*, after *paths* were copied into it.

        Raises OperationFailed FG0756.
        """
        entry = {"container": service.id, "image": image_id, "paths": sorted({*self.paths(service), *paths})}
        cache_files.update(self._file, {service.key.name: entry})

    def _read(self, service: Observed) -> tuple[str, set[str]]:
        match cache_files.read(self._file).get(service.key.name):
            case {"container": service.id, "image": str(image_id), "paths": list(paths)}:
                return image_id, set(map(str, paths))
            case _:
                return service.image_id, set()
