"""Delete Forge's own files from the state directory at the end of `down`. The user's files there stay."""

import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path, PurePath

from forge import atomic
from forge.stack.exec import undo
from forge.state import activity
from forge.state.overrides import BEFORE_TESTS_FILE, OVERRIDES_FILE, forget_compose_flags
from forge.state.store import CAPTURES, StateStore
from forge.threads import IMPORT_LOCK

APPLIED_SCRIPTS = "cache/applied-scripts.json"
"""The record of the migrations that a lab's data has run, which stays with that data."""
_GENERATED_FILES = (
    "cache/wish.*",
    "cache/merged.*",
    "cache/.*.tmp",
    "cache/node-images.*",
    "cache/file-digests.*",
    "cache/image-histories.*",
    "cache/image-inputs.*",
    "cache/image-layers.*",
    "cache/image-parents.*",
    "cache/mount-listings.*",
    "cache/copied-files.*",
    "cache/code-of-*.json",
    "cache/start-of-*.json",
    "cache/files-*.json",
    "cache/source-listings.*",
    "evidence/*.tmp",
    "evidence/*.json",
    "logs/*.failed.log",
    # Left by a kill during a resource's first write, before it can be observed.
    "clusters/*/.about.json.tmp",
    "secrets/_forge/*/.*.tmp",
    "secrets/._captures.json.tmp",
    f"{undo.FOLDER}/*",
    "secrets/_patches/*",
    BEFORE_TESTS_FILE,
    activity.FILE,
    CAPTURES,
)
"""Patterns of the files outside `runtime` that Forge writes and `down` deletes.

They include caches that Forge no longer writes.
"""


def runtime_entries(store: StateStore, kept: Collection[str]) -> list[Path]:
    """Return the paths in the state directory's `runtime` folder that `down` deletes.

    That is all of them except the *kept* names, which were there before `up`.
    """
    return [store.directory / "runtime" / name for name in store.kept() if name not in kept]


def delete_state(
    store: StateStore, kept: Collection[str], *, has_kept_data: bool, has_database: bool = False
) -> None:
    """Delete the lab's state file and the other files that Forge generated in the state directory.

    The lock file stays, and so do the entries of the `runtime` folder that *kept* lists. With
    *has_kept_data*, which says that `down` has kept a volume or other data, `--name` and the values of
    `--set` stay too, because one may be the password to that data. .gitignore stays while anything else does.
    The record of migrations stays with such data, or with a database in the user's folders (*has_database*).
    """
    for path in runtime_entries(store, kept):
        if path.is_dir() and not path.is_symlink():
            with IMPORT_LOCK:
                from forge.host.embedded.mounted_files import save_mounted_files

            save_mounted_files(path)
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
    _remove_if_empty(store.directory / "runtime")
    keeps_overrides = has_kept_data and forget_compose_flags(store.directory)
    patterns = list(_GENERATED_FILES)
    if not keeps_overrides:
        patterns.append(OVERRIDES_FILE)
    if not has_kept_data and not has_database:
        patterns.append(APPLIED_SCRIPTS)
    for pattern in patterns:
        for file in store.directory.glob(pattern):
            atomic.remove(file)
        for parent in PurePath(pattern).parents[:-1]:
            for folder in list(store.directory.glob(str(parent))):
                _remove_if_empty(folder)
    for file in (store.path, store.backup, store.log, store.key_path):
        atomic.remove(file)
    _remove_if_empty(store.directory / "volumes")
    if {path.name for path in store.directory.glob("*")} <= {".gitignore", "lock"}:
        store.remove_gitignore()


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()
