"""The minimal base environment of a supervised process.

As with a container, the caller's tokens and proxy settings are not inherited. Only user, path, locale, time
zone and loader variables are kept. Python output is unbuffered, as in most images.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

_INHERITED = (
    "HOME",
    "LANG",
    "LANGUAGE",
    "LOGNAME",
    "SHELL",
    "TMPDIR",
    "TZ",
    "USER",
    "LD_LIBRARY_PATH",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
)
_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def base(outer: Mapping[str, str], programs: str) -> dict[str, str]:
    """Filter the caller's environment and put the directory *programs* first on PATH."""
    kept = {key: value for key, value in outer.items() if key in _INHERITED or key.startswith("LC_")}
    path = outer.get("PATH") or _DEFAULT_PATH
    return {**kept, "PATH": f"{programs}{os.pathsep}{path}", "PYTHONUNBUFFERED": "1"}
