"""Read the user's own kubeconfig, and update it atomically while holding kubectl's lock.

kubectl and kind lock `config` by creating `config.lock`, which names no owner and survives a kill. If that
file exists, Forge waits a few seconds and then reports an error. It never removes a lock that it did not
create.
"""

import json
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import yaml

from forge import atomic
from forge.errors import OperationFailed
from forge.host.kube import kubeconfig
from forge.plan.clusters.kubeconfigs import KubeconfigDocument, is_empty

LOCK_S = 10.0
"""How many seconds to wait for a kubeconfig's lock file. kubectl holds it for milliseconds."""


def users_file(environ: Mapping[str, str], home: Path) -> Path:
    """Return the kubeconfig file to which kubectl would add a context.

    That is the first existing file in KUBECONFIG, or its last entry if none exists. Without KUBECONFIG, it is
    ~/.kube/config.
    """
    named = [Path(part) for part in environ.get("KUBECONFIG", "").split(os.pathsep) if part]
    if not named:
        return home / ".kube" / "config"
    return next((path for path in named if path.exists()), named[-1])


def change(
    file: Path, transform: Callable[[KubeconfigDocument], KubeconfigDocument], *, wait_s: float = LOCK_S
) -> None:
    """Rewrite a kubeconfig file with *transform*, while holding kubectl's lock on it.

    A file that becomes empty is deleted, and a new one gets mode 0600. Raises OperationFailed FG0778 if the
    file stays locked, and FG0786 if it is unreadable or unwritable. Errors leave it unchanged.
    """
    path = Path(os.path.realpath(file))  # keep a symlink intact
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _lock_of_link(file, wait_s), _lock(path, wait_s):
            before = read(path)
            after = transform(before)
            if is_empty(after) and not is_empty(before):
                path.unlink(missing_ok=True)
            elif after != before:
                _write(path, _text(after))
    except OSError as error:
        raise _unusable(file, error.strerror or str(error)) from error


def read(path: Path) -> KubeconfigDocument:
    """Parse a kubeconfig; a missing file is empty. Raises OperationFailed FG0786."""
    try:
        return kubeconfig.parse(path.read_bytes())
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise _unusable(path, str(error)) from error


def export(path: Path, document: KubeconfigDocument) -> None:
    """Write a standalone kubeconfig with mode 0600. Raises OperationFailed FG0786."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        _write(path, _text(document), mode=0o600)
    except OSError as error:
        raise _unusable(path, error.strerror or str(error)) from error


def text(document: KubeconfigDocument) -> str:
    """Format a kubeconfig as YAML."""
    return _text(document).decode()


def _text(document: KubeconfigDocument) -> bytes:
    plain: Any = json.loads(json.dumps(document))
    return bytes(
        yaml.dump(plain, Dumper=_KubectlDumper, sort_keys=False, allow_unicode=True, encoding="utf-8")
    )


class _KubectlDumper(yaml.SafeDumper):
    """A YAML dumper that also quotes strings which kubectl might read as booleans or numbers.

    Those are `y` and `n` in either case, and single words that start with a digit, a sign or a dot, such as
    `1e3`.
    """


_KubectlDumper.add_implicit_resolver(
    "tag:yaml.org,2002:bool", re.compile(r"[yYnN]$|[-+.0-9][-+.\w]*$"), list("yYnN-+.0123456789")
)


def _write(path: Path, data: bytes, mode: int | None = None) -> None:
    if mode is None:
        mode = path.stat().st_mode & 0o777 if path.exists() else 0o600
    atomic.write(path, data, mode)


def _lock_of_link(file: Path, wait_s: float) -> AbstractContextManager[None]:
    """Return a context manager that takes kubectl's lock on *file* only if that is a symlink.

    kubectl locks the path that it was given, and not the link's target. If the link's folder is read-only,
    kubectl cannot lock or write through the link, so no lock is taken.
    """
    if file.is_symlink() and os.access(file.parent, os.W_OK):
        return _lock(file, wait_s)
    return nullcontext()


@contextmanager
def _lock(path: Path, wait_s: float) -> Iterator[None]:
    lock = path.with_name(f"{path.name}.lock")
    deadline, wait = time.monotonic() + wait_s, 0.01
    while not _try_create(lock):
        if time.monotonic() >= deadline:
            raise _lock_error(path, lock)
        time.sleep(wait)
        wait = min(wait * 2, 0.2)
    try:
        yield
    finally:
        with suppress(OSError):
            lock.unlink()


def _try_create(lock: Path) -> bool:
    try:
        os.close(os.open(lock, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
    except FileExistsError:
        return False
    return True


def _lock_error(path: Path, lock: Path) -> OperationFailed:
    age = ""
    with suppress(OSError):
        age = f", created {max(0.0, time.time() - lock.stat().st_mtime):.0f} s ago"
    return OperationFailed(
        "FG0778",
        f"{path} is locked",
        why=f"{lock} exists{age}",
        hint="if no kubectl, kind or helm is running, the lock is stale: remove it and try again",
        changed=False,
    )


def _unusable(path: Path, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0786",
        f"cannot use the kubeconfig {path}",
        why=why,
        hint="fix the file, or set KUBECONFIG to another one",
        changed=False,
    )
