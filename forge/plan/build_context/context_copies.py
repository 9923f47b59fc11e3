"""Decide whether a build only copies a context file, or whether a RUN may also process it."""

import posixpath
from collections.abc import Iterable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from forge.plan.build_context.ignore import DockerIgnore
from praxis_frozen import Frozen

_DEPENDENCY_LISTS = (
    *("*requirements*.txt", "*constraints*.txt", "pyproject.toml", "setup.py", "setup.cfg", "Pipfile"),
    *("environment.y*ml", "package.json", "*-lock.json", "*-lock.yaml", "npm-shrinkwrap.json", "*.lock"),
    *("go.mod", "go.sum", "Cargo.toml", "Gemfile", "composer.json", "mix.exs", "pom.xml", "*.gradle*"),
    *("*.csproj", "Makefile"),
)
"""Name patterns of dependency files, which a command such as `npm ci` reads without naming them."""


@dataclass(frozen=True, slots=True, order=True)
class RunCommand:
    """A Containerfile's RUN instruction: its line number, and the files that its script may mention.

    Attributes:
        words: The words of its script that may be paths or patterns.
    """

    line: int
    words: tuple[str, ...] = field(repr=False)

    def names(self, path: str) -> bool:
        name = posixpath.basename(path)
        patterns = map(posixpath.basename, self.words)
        return any(pattern != "*" and fnmatchcase(name, pattern) for pattern in patterns)


class ContextCopy(Frozen):
    """A path of the build context that a Containerfile reads with COPY, ADD or `RUN --mount=type=bind`.

    Attributes:
        source: A path or pattern, or empty for the whole context.
        runs: The RUN instructions that come after the copy, and so may read its files.
    """

    source: str
    runs: tuple[RunCommand, ...] = ()

    def holds(self, path: str) -> bool:
        return not self.source or DockerIgnore(((self.source, True),)).excludes(path)

    def feeds_a_command(self, path: str) -> bool:
        """Return True if a later RUN instruction probably reads this file.

        That is so if the file is copied by name, lists dependencies as `package.json` does, or appears in the
        RUN's script. A RUN that merely follows the COPY of the file's folder does not count.
        """
        if not self.runs:
            return False
        is_copied_by_name = not self.holds(posixpath.dirname(path))
        is_dependency_list = any(fnmatchcase(f"/{path}", f"*/{name}") for name in _DEPENDENCY_LISTS)
        return is_copied_by_name or is_dependency_list or any(run.names(path) for run in self.runs)


def why_it_needs_a_build(path: str, copies: Iterable[ContextCopy], mapped_places: int) -> str:
    """Return why a changed file needs a full build, or "" if a live update of the file is enough.

    *mapped_places* is the number of places in the image to which the live update would copy the file.
    """
    holding = [copy for copy in copies if copy.holds(path)]
    if not holding:
        return f"no COPY of {path} was found"
    if any(copy.feeds_a_command(path) for copy in holding):
        return f"a RUN may read {path}"
    if len(holding) > mapped_places:
        return f"the build uses {path} more than once"
    return ""


def later_runs(paths: Iterable[str], copies: Iterable[ContextCopy]) -> list[int]:
    """Return the line numbers of the RUN instructions that a full build repeats if these files change."""
    paths = tuple(paths)
    lines: set[int] = set()
    for copy in copies:
        if any(map(copy.holds, paths)):
            lines.update(run.line for run in copy.runs)
    return sorted(lines)
