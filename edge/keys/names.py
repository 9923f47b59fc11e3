"""Read and write the names of API keys, which distinguish several keys of one tenant.

For example, each site's first key has the same tenant.

They are in a file beside the key file, with `SHA256 NAME` on each line, because a key file may hold
only known fields. A name grants nothing, so a line that cannot be read is skipped.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from grid.contract.text import text_of

_LINE = re.compile(r"([0-9a-f]{64})\s+([A-Za-z0-9._-]{1,253})")


def names_file(keys_file: Path) -> Path:
    return Path(f"{os.path.realpath(keys_file)}.names")


def read_names(keys_file: Path) -> dict[str, str]:
    """Return the names of the API keys in *keys_file*, by each key's SHA-256.

    They are read from the `.names` file beside it. The result is empty if that is missing or unreadable.
    """
    try:
        return parse_names(names_file(keys_file).read_bytes())
    except OSError:
        return {}


def parse_names(content: bytes) -> dict[str, str]:
    names = {}
    for line in text_of(content, "replace").splitlines():
        found = _LINE.fullmatch(line.strip())
        if found:
            names[found[1]] = found[2]
    return names


def render_names(names: Mapping[str, str]) -> bytes:
    return "".join(f"{digest} {name}\n" for digest, name in sorted(names.items())).encode()
