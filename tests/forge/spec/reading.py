"""Load small configurations and format their problems for assertions."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from forge.spec.files import Files, Found
from forge.spec.load import Loaded, load_bytes
from forge.spec.problems import ConfigErrors, Problem
from tests.plugins.skips import CORPUS

SHARED = CORPUS / "data" / "topologies"
"""Files of other people's environments, beside the project; may be absent."""


def load_text(
    text: str,
    file: str = "forge.yaml",
    environ: Mapping[str, str] | None = None,
    files: Files | None = None,
) -> Loaded:
    """Load and validate a forge.yaml from a string. Raises ConfigErrors."""
    return load_bytes(text.encode("utf-8", "surrogatepass"), file, environ, files)


HEAD = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {}
"""
"""Five lines: what is added begins in line 6, indented by two."""


@dataclass(frozen=True, slots=True)
class KnownFiles:
    """An in-memory Files port that maps paths to text, or to None for a directory.

    `outside` lists the symlinks that escape the root.
    """

    texts: Mapping[str, str | None] = field(default_factory=dict)
    outside: frozenset[str] = frozenset()

    def root_for(self, path: str, root: str) -> str:
        return ".."

    def find(self, path: str, root: str) -> Found:
        if path in self.outside:
            return Found.OUTSIDE
        if path not in self.texts:
            return Found.MISSING
        return Found.DIRECTORY if self.texts[path] is None else Found.FILE

    def read(self, path: str, root: str) -> str | None:
        return self.texts.get(path)


def problems(
    added: str, *, head: str = HEAD, files: KnownFiles | None = None, environ: Mapping[str, str] | None = None
) -> tuple[Problem, ...]:
    """Return a file's errors and warnings, sorted by location."""
    try:
        return load_text(head + added, environ=environ, files=files).warnings
    except ConfigErrors as errors:
        return errors.problems


def told(
    added: str, *, head: str = HEAD, files: KnownFiles | None = None, environ: Mapping[str, str] | None = None
) -> list[str]:
    """`code line:column message` of each problem; warnings begin with `warning`."""
    found = problems(added, head=head, files=files, environ=environ)
    return [
        f"{'' if p.is_error else 'warning '}{p.code} {p.place.line}:{p.place.column} {p.message}"
        for p in found
    ]
