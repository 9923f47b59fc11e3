"""Validate a site's folder, and decide which of its resources are applied and which are refused."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from grid.contract.text import text_of
from grid.folder import state
from grid.folder.layout import RESOURCES, SECRETS, FolderError, StateError
from grid.folder.manifests import KINDS, parse_manifests
from grid.folder.mounts import mounted_secrets
from grid.folder.objects import ObjectKey, key_of
from grid.folder.paid_apis import refused_providers
from grid.folder.references import Documents, Reference, without_broken_references
from grid.kube.api import Document

_MAX_BYTES: Final = 4 << 20
_SUFFIXES: Final = (".yaml", ".yml", ".json")

# Each file's bytes, or why they cannot be read.
type Contents = Mapping[Path, bytes | str]


@dataclass(slots=True)
class DeclaredResources:
    """The resources from a site's files that are currently applied, and the problems in those files.

    While one file is invalid, the other files can add and change resources, but nothing is deleted.

    Attributes:
        needed: The resources that the site cannot work without.
        has_faulty_file: True if a file is invalid or a resource is declared twice. An unmet reference or a
            refused paid API alone does not count.
    """

    namespace: str
    documents: dict[ObjectKey, Document] = field(default_factory=dict)
    problems: tuple[str, ...] = ()
    needed: tuple[Reference, ...] = ()
    has_faulty_file: bool = False
    _files: dict[Path, tuple[Document, ...]] = field(default_factory=dict)

    def update(self, contents: Contents, as_stored: Callable[[Documents], Documents] | None = None) -> None:
        """Apply the files' *contents*. *as_stored* selects new resources that are to count as stored."""
        files = {}
        problems: list[str] = []
        for path, content in contents.items():
            try:
                if isinstance(content, str):
                    raise FolderError(f"{path}: {content}")
                files[path] = parse_manifests(str(path), content, self.namespace)
            except FolderError as error:
                problems += error.problems
                files[path] = self._files[path] if path in self._files else _named_in(content, self.documents)
        if problems:
            # A resource may have moved into the faulty file, so nothing is deleted meanwhile.
            documents = self.documents | self._index(files, problems)
        else:
            documents = self._index(files, problems)
        self.has_faulty_file = bool(problems)
        self._files = files
        # Only the provider is refused, so that the other models of its file are still served.
        stored = self.documents if as_stored is None else as_stored(documents)
        for key, problem in list(refused_providers(documents, stored)):
            problems.append(f"{self._place_of(key)}{problem}")
            documents.pop(key, None)
            if key in self.documents:
                documents[key] = self.documents[key]
        self.documents, unmet = without_broken_references(documents, self.documents, self.needed)
        if not self.has_faulty_file:  # otherwise what is missing may be in that file
            for holder, reference in unmet:
                problems.append(f"{self._place_of(holder)}{reference.problem()}")
        self.problems = tuple(problems)

    def problems_if_new(self) -> list[str]:
        """Return the problems that a copy of the folder without `state/` would have with its paid APIs."""
        return [f"{self._place_of(key)}{problem}" for key, problem in refused_providers(self.documents, {})]

    def _place_of(self, key: ObjectKey | None) -> str:
        """Return `PATH: ` for the file that declares a resource, as a message prefix, or "" if none does."""
        for path, documents in self._files.items():
            if any(_key(document) == key for document in documents):
                return f"{path}: "
        return ""

    def is_in_force(self, path: Path, content: bytes) -> bool:
        """Return whether every resource in this file content is applied exactly as declared."""
        try:
            documents = parse_manifests(str(path), content, self.namespace)
        except FolderError:
            return False
        return all(self.documents.get(_key(document)) == document for document in documents)

    def _index(
        self, files: Mapping[Path, tuple[Document, ...]], problems: list[str]
    ) -> dict[ObjectKey, Document]:
        """Return the files' resources by key, and add a problem for each one that is declared twice.

        A resource that is declared twice keeps its previously applied version.
        """
        found = {}
        first_file: dict[ObjectKey, Path] = {}
        for path, documents in files.items():
            for document in documents:
                key = _key(document)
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


def _key(document: Document) -> ObjectKey:
    return key_of(KINDS[document["kind"]], document)


def _named_in(content: bytes | str, in_force: Documents) -> tuple[Document, ...]:
    """Guess which applied resources an invalid file declares, from the kinds and names in its text.

    This keeps a stale copy in another file from taking over while this file has never been read as valid.
    """
    if isinstance(content, str):
        return ()
    text = text_of(content, "replace")
    values = set(re.findall(r"""(?:kind|name)["']?\s*:\s*["']?([\w.-]+)""", text))
    return tuple(each for key, each in in_force.items() if {each["kind"], key.name} <= values)


def last_in_force(root: Path, namespace: str) -> dict[ObjectKey, Document]:
    """Return the resources from the site's files that an operator last applied, as saved in `state/`.

    Of the Secrets, only the site's certificate and the credentials are saved, so the gossip key is missing.
    Blocks, and raises StateError if the state cannot be read.
    """
    try:
        stored = state.load(root)
        documents = {key: each.declared for key, each in stored.items() if each.declared is not None}
        if documents:
            documents |= {_key(secret): secret for secret in mounted_secrets(root, namespace)}
    except OSError as error:
        raise StateError(f"cannot read {error.filename or root}: {error.strerror}") from None
    return documents


def read_declared(
    root: Path,
    namespace: str,
    needed: tuple[Reference, ...] = (),
    capped_at_edge: Callable[[Documents], Documents] = lambda _: {},
) -> DeclaredResources:
    """Read a folder's resources, falling back to the last applied ones where a file is invalid.

    *capped_at_edge* selects the providers whose cap is in the site's edge. They count as stored in a folder
    without `state/`, which may be a restored one. Raises FolderError if a file is invalid and nothing was
    applied before.
    """
    before = last_in_force(root, namespace)
    declared = DeclaredResources(namespace, before, needed=needed)
    declared.update(read_contents(root), None if before else capped_at_edge)
    if declared.has_faulty_file and not before:
        raise FolderError(*declared.problems)
    return declared


def read_contents(root: Path) -> Contents:
    """Return the content of each manifest file, or a message that says why it cannot be read.

    Hidden files, such as an editor's, are skipped. Blocks.
    """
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
