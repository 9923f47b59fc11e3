"""Ignore rules that keep the state directories of labs, which hold keys and passwords, out of a build.

A build still gets a path inside such a directory if it asks for that path by name, as for a CA certificate.
A general rule such as `!**/*.json`, or `COPY . /app`, gets nothing. No I/O.
"""

import posixpath
import re
from collections.abc import Iterable, Sequence

from forge.plan.build_context.ignore import DockerIgnore

_STATE = ".forge"


def ignore_files(context: str, build_file: str | None, *, is_podman: bool) -> list[str]:
    """Return where BuildKit or Podman looks for an ignore file. It reads the first that exists."""
    names = (".containerignore", ".dockerignore") if is_podman else (".dockerignore",)
    beside = [] if build_file is None else [f"{build_file}{name}" for name in reversed(names)]
    return [*beside, *(posixpath.join(context, name) for name in names)]


def without_state(ignore_file: str, copied: Iterable[str] = (), folders: Sequence[str] = ()) -> str:
    """Return the text of an ignore file, followed by rules that exclude every `.forge` directory.

    Args:
        copied: The sources of the build's COPY and ADD instructions and bind mounts.
        folders: Further folders to exclude, such as that of `--state-dir`, relative to the context.
    """
    given = DockerIgnore.parse(ignore_file)
    lines = [ignore_file]
    for folder in (f"**/{_STATE}", *(re.sub(r"[][*?\\!#]", r"\\\g<0>", one) for one in folders)):
        lines += [folder, f"{folder}/**"]
    named = [path for path in copied if _is_inside(path, folders) and not given.excludes_tree(path)]
    lines += [f"!{path}" for path in named if not given.excludes(path)]
    # The last matching line decides, so the user's rules are repeated for the named paths. `**/*.key` thus
    # still applies inside a folder of certificates that the build copies.
    for pattern, excludes in given.rules:
        sign = "" if excludes else "!"
        if _is_inside(pattern, folders):
            lines.append(f"{sign}{pattern}")
            if not excludes:
                named.append(pattern)
        elif pattern.startswith("**/") and posixpath.basename(pattern) != _STATE:
            lines += [f"{sign}{path}/{pattern}" for path in named]
    return "\n".join(lines) + "\n"


def _is_inside(pattern: str, folders: Sequence[str]) -> bool:
    return _STATE in pattern.split("/")[:-1] or pattern.startswith(tuple(f"{one}/" for one in folders))
