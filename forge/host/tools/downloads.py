"""Download files over HTTPS, verify their SHA-256 and cache them by it."""

from __future__ import annotations

import hashlib
import tempfile
from contextlib import suppress
from pathlib import Path

import httpx

from forge.errors import Interrupted, OperationFailed
from forge.plan.interfaces.progress import Cancel

MAX_DOWNLOAD = 64 * 1024 * 1024


def download(url: str, sha256: str, cache: Path, cancel: Cancel) -> bytes:
    """Return the verified content. Raises OperationFailed FG0738 or FG0739, Interrupted."""
    wanted = sha256.lower()
    kept = cache / wanted
    with suppress(OSError):
        data = kept.read_bytes()
        if hashlib.sha256(data).hexdigest() == wanted:
            return data
    data = _fetched(url, cancel)
    found = hashlib.sha256(data).hexdigest()
    if found != wanted:
        raise _other_bytes(url, wanted, found)
    with suppress(OSError):  # a cache that cannot be written costs time, nothing else
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=cache, delete=False) as file:
            file.write(data)
        Path(file.name).replace(kept)
    return data


def _fetched(url: str, cancel: Cancel) -> bytes:
    """The bytes at an address, redirects followed to https only. Raises FG0738, Interrupted."""
    data = bytearray()
    try:
        with (
            httpx.Client(
                follow_redirects=True, timeout=30.0, event_hooks={"request": [_https_only]}
            ) as client,
            client.stream("GET", url) as response,
        ):
            response.raise_for_status()
            for piece in response.iter_bytes():
                data += piece
                if cancel.is_set():
                    raise Interrupted("FG0757", f"the download of {url} was stopped", signal_number=2)
                if len(data) > MAX_DOWNLOAD:
                    raise _not_had(url, f"it is larger than {MAX_DOWNLOAD // 2**20} MiB", may_pass=False)
    except httpx.HTTPStatusError as error:
        status = error.response.status_code
        raise _not_had(url, f"HTTP {status}", may_pass=status >= 500 or status == 429) from None
    except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
        raise _not_had(url, str(error) or type(error).__name__, may_pass=True) from None
    return bytes(data)


def _https_only(request: object) -> None:
    url = str(getattr(request, "url", ""))
    if not url.startswith("https://"):
        raise OSError(f"it leads to {url}, and only https is followed")


def _not_had(url: str, why: str, *, may_pass: bool) -> OperationFailed:
    error = OperationFailed(
        "FG0738",
        f"cannot download {url}",
        why=why,
        hint="check the address and the network; a file beside forge.yaml in a `manifest` step needs neither",
        changed=False,
    )
    error.may_pass = may_pass
    return error


def _other_bytes(url: str, wanted: str, found: str) -> OperationFailed:
    return OperationFailed(
        "FG0739",
        f"{url} is not what it should be",
        why=f"its SHA-256 is {found}, and forge.yaml says {wanted}",
        hint="look at what has changed there before you change the checksum",
        changed=False,
    )
