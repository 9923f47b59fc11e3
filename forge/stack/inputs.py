"""The files and other inputs that a step reads, besides its own fields. A step type may define more."""

import hashlib
import posixpath
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from forge.plan.interfaces.files import Files
from forge.spec.parser.nodes import Path
from forge.stack.directories import list_manifests
from forge.stack.template import Scope, render, render_file


@dataclass(frozen=True)
class StepInput(ABC):
    """A file or other input of a step, which becomes part of the step's fingerprint.

    `field` locates `name` within the step, if validation must check that the path exists in spec.root.
    """

    IS_PATH: ClassVar[bool] = True
    """True if `name` is a path, so that the step runs again after earlier steps that may write to it."""
    MAY_BE_PATH: ClassVar[bool] = False
    """True if `name` counts as a path only when another step writes a file of that name."""
    IS_FILE: ClassVar[bool] = False
    """True if `name` must be a file, and not a directory."""
    IS_TEMPLATE: ClassVar[bool] = False
    """True if the content is a template, which may read captures, certificates and secrets."""

    name: str
    field: Path = ()

    @abstractmethod
    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        """Yield the names and hashes that go into the step's fingerprint. Raises ForgeError."""

    def released_hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        """Yield the input's names and hashes as Forge 0.1 and 0.2 computed them, for old fingerprints."""
        return self.hashes(scope, files)


class File(StepInput):
    IS_FILE = True

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield self.name, digest(files.read(self.name))


class Template(StepInput):
    """A template file. Its rendered text is hashed, so the values that it reads are inputs too."""

    IS_FILE = True
    IS_TEMPLATE = True

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield self.name, digest(render_file(self.name, scope, files))


class Manifests(StepInput):
    """A step's input that is a manifest file, or a directory of manifests."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        return ((name, digest(files.read(name))) for name in list_manifests(self.name, files))


class GeneratedSecret(StepInput):
    """A step's input that is a generated secret. The step's fingerprint covers only the secret's hash."""

    @classmethod
    def named(cls, name: str) -> GeneratedSecret:
        return cls(f".forge/secrets/{name}")

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        secret = posixpath.basename(self.name)
        yield f"secret {secret}", render(f"{{{{ secrets.{secret}.sha256 }}}}", scope)


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def is_local(text: str, files: Files) -> bool:
    """Whether an argument names an existing relative path, and not a flag or something remote."""
    if not text or text.startswith(("/", "-")) or "://" in text or len(text) > 255:
        return False
    return files.exists(text)
