"""Make and remove the symbolic links of `spec.kubeconfigs`, without touching anything else at their paths."""

import os
import posixpath
from pathlib import Path

from forge.home import home_folder, require_home
from forge.plan.clusters.kubeconfig_links import is_link_target, target_name


def locate(written: str, root: Path, state_dir: Path) -> Path:
    """Return the absolute path of a link. Its folders are resolved, so that each place has one spelling."""
    first, _, rest = posixpath.normpath(written).partition("/")
    path = root / written
    if first == "~":
        path = require_home(written) / rest
    elif first == ".forge":
        path = state_dir / rest
    return Path(os.path.realpath(path.parent), path.name)


def obstacle(path: Path, target: Path) -> tuple[str, str] | None:
    """Return why *path* may not become a link to *target*, and what to do about that. None if it may."""
    if home_folder() and path == locate("~/.kube/config", path, path):
        return (
            "it is your own kubeconfig",
            "choose another path; for a suite that names this file, see `praxis-forge explain FG0798`",
        )
    try:
        path.lstat()
    except FileNotFoundError:
        return None
    except OSError as error:
        return error.strerror or str(error), "choose another path"
    present = _target_of(path)
    if present == target or is_abandoned(path):
        return None
    if present is not None and is_link_target(present):
        if present.name != target_name(path):  # `cp -a`, `mv` or git has brought the link here
            return (
                f"a copied or moved link to the lab in {present.parent.parent} is there",
                "delete the link, which leaves that lab as it is",
            )
        return (
            f"it belongs to the lab whose state is in {present.parent.parent}",
            "take that lab down; to run copies side by side, make the path and clusterPrefix inputs",
        )
    what = "a link" if present else "a folder" if path.is_dir() else "a file"
    return f"{what} that Forge did not make is there", "move it away, or choose another path"


def is_abandoned(path: Path) -> bool:
    """Return True for a link of a lab that is certainly gone. An unreadable state may still be in use."""
    target = _target_of(path)
    if target is None or not is_link_target(target):
        return False
    try:
        target.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def leads_to(path: Path, target: Path) -> bool:
    return _target_of(path) == target


def create(path: Path, target: Path) -> None:
    """Link *path* to *target*. Raises OSError, also if something else has taken the path meanwhile."""
    if is_abandoned(path):
        path.unlink(missing_ok=True)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def _target_of(path: Path) -> Path | None:
    try:
        return path.readlink()
    except OSError:
        return None
