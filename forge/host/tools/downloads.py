"""Download files over HTTPS, verify their SHA-256 and cache them by it."""

import hashlib
from contextlib import suppress
from pathlib import Path

from forge import atomic
from forge.errors import Interrupted, OperationFailed
from forge.plan.interfaces.progress import Cancel
from forge.tls import httpx_context

MAX_DOWNLOAD = 64 * 1024 * 1024


class _InsecureRedirect(Exception):
    """Raised when a download's URL, or a URL that it is redirected to, is not HTTPS."""


def download(url: str, sha256: str, cache: Path, cancel: Cancel) -> bytes:
    """Return the content of a URL after checking its SHA-256, from the *cache* folder if it is there.

    Raises OperationFailed FG0738 if the download fails, FG0739 for a wrong checksum, or Interrupted.
    """
    expected = sha256.lower()
    cached = cache / expected
    with suppress(OSError):
        data = cached.read_bytes()
        if hashlib.sha256(data).hexdigest() == expected:
            return data
    data = fetch(url, cancel)
    found = hashlib.sha256(data).hexdigest()
    if found != expected:
        raise _checksum_mismatch(url, expected, found)
    with suppress(OSError):  # an unwritable cache only costs another download
        cache.mkdir(parents=True, exist_ok=True)
        atomic.write(cached, data)
    return data


def fetch(url: str, cancel: Cancel) -> bytes:
    """GET a URL, following only HTTPS redirects. Raises OperationFailed FG0738, Interrupted."""
    import httpx  # slow, and most commands download nothing

    data = bytearray()
    try:
        with (
            httpx.Client(
                verify=httpx_context(),
                follow_redirects=True,
                timeout=30.0,
                event_hooks={"request": [_https_only]},
            ) as client,
            client.stream("GET", url) as response,
        ):
            response.raise_for_status()
            for chunk in response.iter_bytes():
                data += chunk
                if cancel.is_set():
                    raise Interrupted("FG0757", f"the download of {url} was stopped", signal_number=2)
                if len(data) > MAX_DOWNLOAD:
                    raise _download_failed(
                        url, f"it is larger than {MAX_DOWNLOAD // 2**20} MiB", is_transient=False
                    )
    except httpx.HTTPStatusError as error:
        status = error.response.status_code
        raise _download_failed(url, f"HTTP {status}", is_transient=status >= 500 or status == 429) from None
    except (_InsecureRedirect, httpx.InvalidURL, httpx.TooManyRedirects) as error:
        raise _download_failed(url, str(error), is_transient=False) from None
    except (httpx.HTTPError, OSError) as error:
        raise _download_failed(url, str(error) or type(error).__name__, is_transient=True) from None
    return bytes(data)


def _https_only(request: object) -> None:
    url = str(getattr(request, "url", ""))
    if not url.startswith("https://"):
        raise _InsecureRedirect(f"it redirects to {url}, and only https is followed")


def _download_failed(url: str, why: str, *, is_transient: bool) -> OperationFailed:
    error = OperationFailed(
        "FG0738",
        f"cannot download {url}",
        why=why,
        hint="check the URL and the network, or apply a local copy with a `manifest` step",
        changed=False,
    )
    error.is_transient = is_transient
    return error


def _checksum_mismatch(url: str, expected: str, found: str) -> OperationFailed:
    return OperationFailed(
        "FG0739",
        f"{url} does not match its checksum",
        why=f"its SHA-256 is {found}, and forge.yaml says {expected}",
        hint="review the new content before you update sha256",
        changed=False,
    )
