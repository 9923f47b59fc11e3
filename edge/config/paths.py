"""Normalise request paths for matching, the way a backend would interpret them.

`//admin`, `/x/../admin`, `/%61dmin` and `/admin;v=1` must not bypass a rule for `/admin`. The request is
forwarded with its original path.
"""

import re
from urllib.parse import unquote_to_bytes

_UNUSUAL = re.compile(rb"%|//|/\.|;|\\|[^\x21-\x7e]")
_PARAMETERS = re.compile(rb";[^/\\]*")
_SLASHES = re.compile(rb"[/\\]+")


def check_match_path(path: str | None) -> str | None:
    """Return a configured path, or raise ValueError if it is not normalised or ends in a wildcard."""
    if path is None:
        return None
    if not path.startswith("/") or normalise(path.encode()) != path.encode():
        raise ValueError("must begin with '/' and be normalised: no '//', '.', '..', ';' or '%'")
    if path.endswith("*"):
        raise ValueError("'*' is not a wildcard; use path_prefix without it to match subpaths")
    return path


def normalise(path: bytes) -> bytes:
    """Percent-decode up to three times, drop path parameters, merge slashes and resolve dot segments."""
    if _UNUSUAL.search(path) is None:
        return path
    for _ in range(3):
        decoded = unquote_to_bytes(path)
        if decoded == path:
            break
        path = decoded
    segments: list[bytes] = []
    # Parameters go first, because `/;x/admin` has an empty segment once they are gone.
    parts = _SLASHES.sub(b"/", _PARAMETERS.sub(b"", path)).split(b"/")
    for segment in parts:
        if segment == b"..":
            if len(segments) > 1:
                segments.pop()
        elif segment != b".":
            segments.append(segment)
    if parts[-1] in (b".", b".."):
        segments.append(b"")
    return b"/".join(segments) or b"/"
