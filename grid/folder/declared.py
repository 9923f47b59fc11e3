"""Read the resources that a site's folder declares, and keep each file's last valid content."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from grid.folder.layout import RESOURCES, SECRETS, FolderError
from grid.folder.manifests import KINDS, parse_manifests
from grid.folder.objects import ObjectKey, key_of
from grid.kube.api import Document

_MAX_BYTES: Final = 4 << 20
_SUFFIXES: Final = (".yaml", ".yml", ".json")

# Each file's bytes, or why they cannot be read.
Contents = Mapping[Path, bytes | str]


@dataclass(slots=True)
class DeclaredResources:
    """The resources in force. While a file has a fault, the others can add and change, but not delete."""

    namespace: str
    documents: dict[ObjectKey, Document] = field(default_factory=dict)
    problems: tuple[str, ...] = ()
    _files: dict[Path, tuple[Document, ...]] = field(default_factory=dict)

    def update(self, contents: Contents) -> None:
        files = {}
        problems: list[str] = []
        for path, content in contents.items():
            try:
                if isinstance(content, str):
                    raise FolderError(f"{path}: {content}")
                files[path] = parse_manifests(str(path), content, self.namespace)
            except FolderError as error:
                problems += error.problems
                files[path] = self._files.get(path, ())
        if problems:
            # A resource may have moved into the faulty file, so nothing is deleted meanwhile.
            documents = self.documents | self._index(files, problems)
        else:
            documents = self._index(files, problems)
        self.documents = documents
        self.problems = tuple(problems)
        self._files = files

    def _index(
        self, files: Mapping[Path, tuple[Document, ...]], problems: list[str]
    ) -> dict[ObjectKey, Document]:
        """Return the resources by key. One that is declared twice stays as it was, and adds a problem."""
        found = {}
        first_file: dict[ObjectKey, Path] = {}
        for path, documents in files.items():
            for document in documents:
                key = key_of(KINDS[document["kind"]], document)
                if key not in first_file:
                    first_file[key] = path
                    found[key] = document
                    continue
                problems.append(
                    f"{path}: {document['kind']} {key.name} is also in {first_file[key]}; remove one"
                )
                found.pop(key, None)
                if key in self.documents:
                    found[key] = self.documents[key]
        return found


def read_declared(root: Path, namespace: str) -> DeclaredResources:
    """Read a folder that must have no fault. Raises FolderError."""
    declared = DeclaredResources(namespace)
    declared.update(read_contents(root))
    if declared.problems:
        raise FolderError(*declared.problems)
    return declared


def read_contents(root: Path) -> Contents:
    """Read every manifest file, except hidden ones such as an editor's. Blocks."""
    contents: dict[Path, bytes | str] = {}
    for folder in (root / RESOURCES, root / SECRETS):
        try:
            paths = sorted(folder.iterdir())
        except OSError as error:
            contents[folder] = f"{error.strerror}; `grid-admin join --host` writes this folder"
            continue
        # The gateways' own secrets, such as api-keys.json, are in the same folder.
        suffixes = _SUFFIXES[:2] if folder.name == SECRETS else _SUFFIXES
        for path in paths:
            if path.suffix.lower() in suffixes and not path.name.startswith("."):
                contents[path] = _read(path)
    return contents


def _read(path: Path) -> bytes | str:
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_BYTES + 1)
    except OSError as error:
        return f"cannot be read: {error.strerror}"
    return content if len(content) <= _MAX_BYTES else "is larger than 4 MiB; split it"
