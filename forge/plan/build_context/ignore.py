"""Match paths against a .dockerignore file. No I/O.

pathspec does the globbing. Docker differs from git in that every pattern is anchored at the context root,
and `!` can re-include a file inside an excluded directory.
"""

import posixpath
import re
import warnings
from functools import cache, lru_cache
from typing import TYPE_CHECKING

from forge.frozen import Frozen
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from pathspec.patterns.gitignore.spec import GitIgnoreSpecPattern


class DockerIgnore(Frozen):
    """The rules of a .dockerignore file.

    Attributes:
        rules: (pattern, whether it excludes), last line first, because the last match decides.
    """

    rules: tuple[tuple[str, bool], ...] = ()

    @classmethod
    def parse(cls, text: str) -> DockerIgnore:
        lines = [line.strip() for line in reversed(text.removeprefix("\ufeff").splitlines())]
        return cls(tuple((_normalize(line), line[0] != "!") for line in lines if line and line[0] != "#"))

    def excludes(self, path: str) -> bool:
        """Return True if the rules exclude *path*, which is relative to the build context."""
        return next((excludes for pattern, excludes in self.rules if _matches(pattern, path)), False)

    def excludes_tree(self, folder: str) -> bool:
        """Whether *folder* is excluded and no later `!` pattern can match anything in it."""
        for pattern, excludes in self.rules:
            if _matches(pattern, folder):
                return excludes
            if not excludes and _may_match_below(pattern, folder):
                return False
        return False


def _normalize(line: str) -> str:
    pattern = posixpath.normpath(line.removeprefix("!").strip().lstrip("/"))
    # In .dockerignore, `**.go` matches in any folder. pathspec follows git, where it matches only in one, so
    # the pattern is rewritten as `**/*.go`.
    return re.sub(r"(^|/)\*\*(?=[^/])", r"\1**/*", pattern)


def _may_match_below(pattern: str, folder: str) -> bool:
    for glob, name in zip(pattern.split("/"), folder.split("/"), strict=False):
        if "**" in glob:
            return True
        if not _matches(glob, name):
            return False
    return True


def _matches(pattern: str, path: str) -> bool:
    """Whether the pattern matches *path* or one of its parents."""
    return bool(
        path and (_compile(pattern).match_file(path) or _matches_folder(pattern, path.rpartition("/")[0]))
    )


_matches_folder = lru_cache(4096)(_matches)  # asked again for every file in the folder


@cache
def _compile(pattern: str) -> GitIgnoreSpecPattern:
    with IMPORT_LOCK:
        from pathspec.patterns.gitignore.spec import GitIgnoreSpecPattern

    try:
        with warnings.catch_warnings(action="ignore", category=FutureWarning):  # re warns about `[[`
            return GitIgnoreSpecPattern(f"/{pattern}")
    except ValueError, re.error:
        return GitIgnoreSpecPattern("")  # matches nothing; the build reports the bad pattern
