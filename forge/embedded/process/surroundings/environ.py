"""The minimal base environment of a supervised process.

As with a container, the caller's tokens and proxy settings are not inherited. Only user, path, locale, time
zone, loader and CA certificate variables are kept. Python output is unbuffered, as in most images.
"""

from collections.abc import Mapping
from pathlib import Path

from forge.embedded.process.surroundings.search_path import search_path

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


def base(outer: Mapping[str, str], programs: str) -> dict[str, str]:
    """Filter the caller's environment, and add the directory of Forge's *programs* to its PATH."""
    path = search_path(outer, Path(programs))
    return {**_inherited(outer), "PATH": path, "PYTHONUNBUFFERED": "1"}


def common(env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of *env* that are usually equal among processes: PATH, locale, MALLOC_* and so on.

    A fork server is started with only these, so that many processes can share it.
    """
    more = (key for key in env if key in ("PATH", "PYTHONUNBUFFERED") or key.startswith("MALLOC_"))
    return _inherited(env) | {key: env[key] for key in more}


def _inherited(env: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in env.items() if key in _INHERITED or key.startswith("LC_")}
