"""Read the MetalLB manifest from a path or URL, and verify its SHA-256 if one is pinned.

Downloads are cached by checksum, so later labs need no network. Cached files are verified on every use.
"""

import hashlib
import threading
from collections.abc import Mapping
from pathlib import Path

from forge import atomic
from forge.errors import OperationFailed
from forge.host.tools.downloads import fetch
from forge.plan.interfaces.progress import Progress
from forge.plan.resources import PinnedFile


def read(file: PinnedFile, environ: Mapping[str, str], progress: Progress) -> bytes:
    """Return the content of MetalLB's manifest, from its path, the download cache or its URL.

    Raises OperationFailed FG0714 if it is unavailable, and FG0715 on a checksum mismatch.
    """
    if file.path is not None:
        return _verify(_local(Path(file.path)), file, file.path)
    cached = cache(environ) / f"{(file.sha256 or '').lower()}.yaml"
    try:
        data = cached.read_bytes()
        if _digest(data) == (file.sha256 or "").lower():
            return data
    except OSError:
        pass
    data = _verify(_download(str(file.url), progress), file, str(file.url))
    _store(cached, data)
    return data


def cache(environ: Mapping[str, str]) -> Path:
    """Return the user's cache directory for manifests."""
    named = environ.get("XDG_CACHE_HOME", "")
    base = Path(named) if named.startswith("/") else Path(environ.get("HOME", "/")) / ".cache"
    return base / "praxis-forge" / "manifests"


def _store(cached: Path, data: bytes) -> None:
    """Cache a download. A write error only costs another download, so it is ignored."""
    try:
        cached.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(cached, data)
    except OSError:
        return


def _local(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise _cannot_get(str(path), error.strerror or str(error), "correct the path") from error


def _download(url: str, progress: Progress) -> bytes:
    progress(f"downloading {url}")
    try:
        return fetch(url, threading.Event())
    except OperationFailed as error:
        hint = "check the network, or download it elsewhere and name it with manifest.path"
        failed = _cannot_get(url, error.why, hint)
        failed.is_transient = error.is_transient
        raise failed from error


def _verify(data: bytes, file: PinnedFile, where: str) -> bytes:
    found = _digest(data)
    if file.sha256 is not None and found != file.sha256.lower():
        raise OperationFailed(
            "FG0715",
            f"{where} does not match its checksum",
            why=f"its SHA-256 is {found}, but the pinned value is {file.sha256.lower()}",
            hint="if you trust the new content, update sha256 in forge.yaml",
            changed=False,
        )
    return data


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _cannot_get(where: str, why: str, hint: str) -> OperationFailed:
    return OperationFailed("FG0714", f"cannot get {where}", why=why, hint=hint, changed=False)
