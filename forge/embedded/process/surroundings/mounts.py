"""Emulate mounts with symlinks under a process's root directory and path rewriting in argv and env.

Mounting /srv/conf at /etc/app links <root>/etc/app to /srv/conf, and rewrites `--config=/etc/app/app.yaml` to
`--config=<root>/etc/app/app.yaml`.

With nested targets, the outer mount becomes a directory of per-entry symlinks, so new files in its source
appear only after a restart. Otherwise changes are visible immediately.

A target is rewritten only as a whole path or path prefix, delimited by whitespace, quotes or shell
punctuation. So `KEY=/etc/app` and `/a:/etc/app/bin` are rewritten, but `/etc/apples`, `/opt/etc/app` and
`http://host/etc/app` are not.
"""

import os
import posixpath
import re
import shutil
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from forge.embedded.process.spec import BindMount
from forge.embedded.process.surroundings import nested_mounts
from forge.errors import OperationFailed

_DELIMITERS = r"""\s=:,;@|&<>()\[\]{}"'"""

SOURCE_MODE = 0o770
"""The mode of mount sources that Forge creates: owner and group only."""


def rewriter(root: str, targets: Iterable[str]) -> Callable[[str], str]:
    """Return a function that prefixes mount targets in a string with *root*. The longest match wins."""
    paths = sorted({_normal(t) for t in targets}, key=len, reverse=True)
    if not paths:
        return lambda word: word
    choice = "|".join(re.escape(p) for p in paths)
    pattern = re.compile(rf"(?<![^{_DELIMITERS}])(?:{choice})(?=[/{_DELIMITERS}]|$)")
    return lambda word: pattern.sub(lambda found: root + found.group(), word)


def materialise(root: str, mounts: Sequence[BindMount]) -> None:
    """Create the symlinks under *root* that emulate a process's bind mounts, replacing earlier ones.

    Other files under *root* are kept. Files that were written into a mount with another mount inside it are
    first moved to its source. Raises OperationFailed for a missing source without `create`, a duplicate
    target, the target `/` or a filesystem error.
    """
    wanted = {_normal(m.target): m for m in mounts}
    if len(wanted) != len(mounts) or "/" in wanted:
        raise _mount_error(
            root,
            "two mounts share a target, or one covers the root",
            "give each mount a distinct target below /",
        )
    try:
        for mount in mounts:
            _ensure_source(mount)
        Path(root).mkdir(parents=True, exist_ok=True)
        nested_mounts.write_back(root)
        outer = [target for target in wanted if any(other.startswith(target + "/") for other in wanted)]
        for target in sorted(wanted):
            if not any(target.startswith(outer + "/") for outer in wanted):
                _remove_path(Path(root + target))
            _link(root, target, wanted[target].source, [t for t in wanted if t.startswith(target + "/")])
        nested_mounts.record(root, {target: wanted[target].source for target in outer}, wanted)
    except OSError as error:
        raise _mount_error(root, str(error), "check that the path exists and is writable") from error


def make_directory(root: str, path: str) -> None:
    """Create a directory as the process sees it, which may be inside a mount. Raises OperationFailed."""
    try:
        Path(root + _normal(path)).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise _mount_error(root, str(error), "check the working directory") from error


def _remove_path(location: Path) -> None:
    if location.is_dir() and not location.is_symlink():
        shutil.rmtree(location)
    else:
        location.unlink(missing_ok=True)


def clear(root: str) -> None:
    """Remove a process's directory of emulated mounts, *root*, keeping the mounts' sources.

    Files that the process wrote into a mount with another mount inside it lie under *root*, so they are moved
    to that mount's source first. Files under *root* that are in no mount are deleted. Raises OSError.
    """
    nested_mounts.write_back(root)
    shutil.rmtree(root, ignore_errors=True)


def _normal(target: str) -> str:
    """Normalize a target to an absolute path without `..`, so that it cannot escape the root."""
    return posixpath.normpath("/" + target.lstrip("/"))


def _ensure_source(mount: BindMount) -> None:
    source = Path(mount.source)
    if source.exists():
        return
    if not mount.create:
        raise FileNotFoundError(f"the source {mount.source} of {mount.target} does not exist")
    source.mkdir(parents=True, exist_ok=True)
    parent = source.parent.stat()
    source.chmod(SOURCE_MODE | (parent.st_mode & 0o2000))  # inherit the setgid bit


def _link(root: str, target: str, source: str, inner: Sequence[str]) -> None:
    location = Path(root + target)
    location.parent.mkdir(parents=True, exist_ok=True)
    location.unlink(missing_ok=True)  # shadows an entry of the enclosing mount
    if not inner:
        location.symlink_to(source)
        return
    location.mkdir()
    covered = {t.removeprefix(target + "/").split("/", 1)[0] for t in inner}
    for entry in os.scandir(source):
        if f"{target}/{entry.name}" in inner:
            continue  # an inner mount hides this entry
        deeper = [t for t in inner if t.startswith(f"{target}/{entry.name}/")]
        if entry.name in covered and deeper:
            _link(root, f"{target}/{entry.name}", entry.path, deeper)
        else:
            (location / entry.name).symlink_to(entry.path)


def _mount_error(root: str, why: str, hint: str) -> OperationFailed:
    name = Path(root).parent.name
    return OperationFailed(
        "FG0507", f"cannot set up the mounts of {name!r}", why=why, hint=hint, changed=False
    )
