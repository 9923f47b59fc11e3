"""Map image references to commands, using the JSON file given as `--images`.

Example: {"registry.test/app:1": ["python", "-m", "app"], "tools": []}

The command acts as the entrypoint: a container's `command` replaces it and `args` are appended. References
are normalized, so `docker.io/library/app:latest` matches `app`.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


def normalize(reference: str) -> str:
    """Strip the digest, the Docker Hub prefix and the `latest` tag from an image reference."""
    text = reference.partition("@")[0]
    for prefix in ("docker.io/library/", "docker.io/", "library/"):
        text = text.removeprefix(prefix)
    return text.removesuffix(":latest")


def argv(mapped: Sequence[str], command: Sequence[str], args: Sequence[str]) -> tuple[str, ...]:
    """Return a container's argv: its *command*, or else the image's entrypoint *mapped*, then *args*."""
    return (*(command or mapped), *args)


def parse(text: str) -> dict[str, tuple[str, ...]]:
    """Parse the JSON that maps image references to the commands that run in their place.

    The references are normalized. Raises ValueError.
    """
    raw: Any = json.loads(text)
    if not isinstance(raw, dict):
        raise ValueError("the image map is not a JSON object that maps references to commands")
    found = {}
    for reference, words in raw.items():
        if not isinstance(words, list) or not all(isinstance(word, str) for word in words):
            raise ValueError(f"the command of image {reference!r} is not a list of strings")
        found[normalize(reference)] = tuple(words)
    return found


@dataclass(slots=True)
class ImageMap:
    """The commands that run in place of container images, read from the JSON file given as `--images`.

    The file is reloaded when it changes. The map is empty if `file` is None.
    """

    file: Path | None
    problem: str = ""
    _known: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    _mark: tuple[int, int] | None = None

    def find(self, reference: str) -> tuple[str, ...] | None:
        """Return an image's command, or None if it is unmapped."""
        self._refresh()
        return self._known.get(normalize(reference))

    def why_not(self, reference: str) -> str:
        """Return the error message for an image that has no command in the image map."""
        if self.file is None:
            return f'no process is mapped to image "{reference}": the cluster was started without --images'
        return self.problem or f'no process is mapped to image "{reference}" in {self.file}'

    def _refresh(self) -> None:
        if self.file is None:
            return
        try:
            found = self.file.stat()
            mark = (found.st_mtime_ns, found.st_ino)
            if mark == self._mark:
                return
            self._known, self._mark, self.problem = parse(self.file.read_text()), mark, ""
        except (OSError, ValueError) as error:
            self._known, self._mark, self.problem = {}, None, f"{self.file}: {error}"
