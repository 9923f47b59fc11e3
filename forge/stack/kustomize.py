"""Find the local files that a kustomization reads, including those of its bases and components."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

import yaml

from forge.plan.interfaces.files import Files
from forge.stack.directories import list_files
from forge.stack.manifests import KUSTOMIZATION_FILES

_DIRECTORY_FIELDS = ("resources", "bases", "components", "generators", "transformers", "validators")
"""Only these may leave the kustomization's directory; kustomize confines all other references to it."""


def kustomization_files(path: str, files: Files) -> Iterator[str]:
    """Yield each input file once. Remote bases are skipped."""
    pending, visited, listed = [path], set(), set()
    while pending:
        directory = pending.pop()
        if posixpath.normpath(directory) in visited:
            continue
        visited.add(posixpath.normpath(directory))
        for name in list_files(directory, files):
            if posixpath.normpath(name) not in listed:
                listed.add(posixpath.normpath(name))
                yield name
        for reference in _references(directory, files):
            target = posixpath.normpath(posixpath.join(directory, reference))
            if files.exists(target) and files.folder(target) is not None:
                pending.append(target)


def _references(directory: str, files: Files) -> Iterator[str]:
    for name in sorted(KUSTOMIZATION_FILES.intersection(files.folder(directory) or ())):
        try:
            document = yaml.safe_load(files.read(posixpath.join(directory, name)))
        except (yaml.YAMLError, ValueError):
            continue  # kustomize reports it when the step runs
        for field in _DIRECTORY_FIELDS:
            entries = document.get(field) if isinstance(document, dict) else None
            if isinstance(entries, list):
                yield from (entry for entry in entries if isinstance(entry, str))
