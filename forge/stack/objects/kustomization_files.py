"""Find the local files that a kustomization reads."""

import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import yaml

from forge.plan.interfaces.files import Files
from forge.stack.directories import list_files
from forge.stack.manifests import KUSTOMIZATION_FILES

_BASE_FIELDS = ("resources", "bases", "components", "generators", "transformers", "validators")
"""The fields of a kustomization that may refer to another kustomization's folder."""


@dataclass(slots=True)
class KustomizationFiles:
    """The files of a kustomization and its local bases.

    Attributes:
        files: Each path once. Remote bases, and the charts that kustomize downloads, are left out.
        outside: The files and chart folders that a kustomization loads from outside its own folder.
    """

    files: list[str] = field(default_factory=list)
    outside: list[str] = field(default_factory=list)


def read_kustomization(path: str, files: Files) -> KustomizationFiles:
    found = KustomizationFiles()
    pending, visited = [path], set()
    downloads: list[str] = []
    while pending:
        folder = pending.pop()
        if posixpath.normpath(folder) in visited:
            continue
        visited.add(posixpath.normpath(folder))
        found.files += list_files(folder, files)
        for document in _documents(folder, files):
            pending += _bases(folder, document, files)
            downloads += _downloaded_charts(folder, document)
            found.outside += _outside(folder, document, files)
    for name in found.outside:
        found.files += [name] if files.folder(name) is None else list_files(name, files)
    unique: dict[str, str] = {}
    for name in found.files:
        if not posixpath.normpath(name).startswith(tuple(downloads)):
            unique.setdefault(posixpath.normpath(name), name)
    found.files = list(unique.values())
    return found


def _documents(folder: str, files: Files) -> Iterator[Mapping[str, Any]]:
    for name in sorted(KUSTOMIZATION_FILES.intersection(files.folder(folder) or ())):
        try:
            document = yaml.safe_load(files.read(posixpath.join(folder, name)))
        except yaml.YAMLError, ValueError:
            continue  # kustomize reports it when the step runs
        if isinstance(document, dict):
            yield document


def _bases(folder: str, document: Mapping[str, Any], files: Files) -> Iterator[str]:
    for reference in _texts([document.get(name) for name in _BASE_FIELDS]):
        target = _join(folder, reference)
        if files.exists(target) and files.folder(target) is not None:
            yield target


def _outside(folder: str, document: Mapping[str, Any], files: Files) -> Iterator[str]:
    for text in _texts(document):
        reference = text.rpartition("=")[2]  # a generator's file may be written KEY=PATH
        if "\n" in text or not posixpath.normpath(reference).startswith("../"):
            continue
        target = _join(folder, reference)
        if files.exists(target) and (files.folder(target) is None or text == _chart_home(document)):
            yield target


def _downloaded_charts(folder: str, document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the folders into which kustomize downloads charts. They appear only with the first build."""
    charts = document.get("helmCharts")
    for chart in charts if isinstance(charts, list) else ():
        if isinstance(chart, dict) and chart.get("repo"):
            name = "-".join(str(chart[key]) for key in ("name", "version") if chart.get(key))
            yield _join(folder, f"{_chart_home(document)}/{name}") + "/"


def _chart_home(document: Mapping[str, Any]) -> str:
    settings = document.get("helmGlobals")
    return str(settings.get("chartHome", "charts")) if isinstance(settings, dict) else "charts"


def _texts(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, (dict, list)):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _texts(inner)


def _join(folder: str, reference: str) -> str:
    return posixpath.normpath(posixpath.join(folder, reference))
