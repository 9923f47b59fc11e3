"""The `kustomize` step."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator
from typing import Literal, final

import yaml
from pydantic import Field

from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.spec.fields import RelativePath
from forge.stack.apply import ManifestFilesStep
from forge.stack.directories import list_files
from forge.stack.exec.commands import command_failed
from forge.stack.inputs import StepInput
from forge.stack.manifests import KUSTOMIZATION_FILES
from forge.stack.objects.kustomized import build_kustomized
from forge.stack.step import StepSources
from forge.stack.template import Scope

_DIRECTORY_FIELDS = ("resources", "bases", "components", "generators", "transformers", "validators")
"""The fields of a kustomization that may refer to directories outside its own.

kustomize confines all other references to the kustomization's directory.
"""


@final
class KustomizeStep(ManifestFilesStep):
    """Builds a kustomization with kubectl and applies it."""

    SHOWN = ("path",)
    TEMPLATED = ("path", "images", "patches")
    RERUNS = True

    type: Literal["kustomize"] = Field(description="Build and apply a kustomization.")
    path: RelativePath = Field(description="Folder of the kustomization.")

    def inputs(self) -> Iterable[StepInput]:
        yield _Kustomization(self.path, ("path",))
        yield from super().inputs()

    def programs(self) -> Iterable[str]:
        yield "kubectl"

    def manifests(self, sources: StepSources) -> Iterable[tuple[str, bytes]]:
        argv = ("kubectl", "kustomize", str(sources.files.path(self.path)))
        result = sources.lab.tools.run(argv, progress=lambda _: None, cancel=sources.cancel)
        if result.exit_code:
            raise command_failed(sources.name, "kubectl kustomize", result.exit_code, result.lines)
        yield f"{self.path} (built)", result.whole_output("kubectl kustomize")

    def kustomized(self, sources: StepSources) -> bytes:
        """Return the built kustomization with the step's `images` and `patches` applied.

        kustomize gets the kustomization's folder as its base, and not the built objects, so that a patch may
        refer to an object by the name that it had before `namePrefix`.
        """
        return build_kustomized(sources.files.path(self.path), self.images, self.patches, sources)

    def may_install_cni(self) -> bool:
        return True


class _Kustomization(StepInput):
    """A step's input that is a kustomization: all files in its folder and in those of its local bases."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        files.path(self.name)  # only the bases may lie outside spec.root
        wide = files.within(ANY_ROOT)
        return ((name, wide.digest(name)) for name in _local_files(self.name, wide))


def _local_files(path: str, files: Files) -> Iterator[str]:
    """Yield the path of each file below a kustomization's folder and the folders that it refers to.

    Each path is yielded once. Remote bases are skipped.
    """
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
