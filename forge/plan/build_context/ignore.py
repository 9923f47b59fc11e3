"""Match paths against a .dockerignore file, with a port of Docker's own matcher. No I/O."""

import posixpath
import warnings
from functools import lru_cache
from typing import TYPE_CHECKING

from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from e2b_dockerfile_utils import PatternMatcher

type Rule = tuple[str, bool]


class DockerIgnore(Frozen):
    """The rules of a .dockerignore file.

    Attributes:
        rules: (pattern, whether it excludes), in the file's order. The last match decides.
    """

    rules: tuple[Rule, ...] = ()

    @classmethod
    def parse(cls, text: str) -> DockerIgnore:
        lines = [line.strip() for line in text.removeprefix("\ufeff").splitlines()]
        return cls(tuple((_normalize(line), line[0] != "!") for line in lines if line and line[0] != "#"))

    def excludes(self, path: str) -> bool:
        """Return True if the rules exclude *path*, which is relative to the build context."""
        return bool(path and self.rules) and _matcher(self.rules).matches(path)

    def excludes_tree(self, folder: str) -> bool:
        """Whether *folder* is excluded and no later `!` pattern can match anything in it."""
        if not self.excludes(folder):
            return False
        for number, rule in reversed(list(enumerate(self.rules))):
            if not rule[1] and _matcher((rule,)).may_match_under(folder):
                # Docker skips a later rule for a folder that is already excluded, so that rule hides nothing.
                return not _matcher(self.rules[:number]).matches(folder)
        return True


def _normalize(line: str) -> str:
    return posixpath.normpath(line.removeprefix("!").strip().lstrip("/"))


@lru_cache(1024)
def _matcher(rules: tuple[Rule, ...]) -> PatternMatcher:
    with IMPORT_LOCK:
        from e2b_dockerfile_utils import PatternMatcher

    valid = []
    with warnings.catch_warnings(action="ignore", category=FutureWarning):  # re warns about `[[`
        for pattern, excludes in rules:
            line = f"/{pattern}" if excludes else f"!/{pattern}"  # the slash keeps a leading `#` or `!`
            try:
                PatternMatcher([line])
            except ValueError:
                continue  # the build reports the bad pattern
            valid.append(line)
        return PatternMatcher(valid)
