"""Remember which shared keys a gateway has had, so that the store does not bring a removed one back.

`KEYFILE.seen` has a line `SHA256 TENANT ORIGIN` for each key that has been in the key file. Removing a key
revokes nothing, since the file may be an old backup.
"""

import os
import re
from collections.abc import Mapping, Set
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

from edge.filters.api_key_auth.key_file import file_beside, read_lines
from edge.filters.api_key_auth.options import ApiKey
from edge.filters.secret_reader import SecretReader

_LINE: Final = re.compile(r"([0-9a-f]{64}) ([!-~]{1,128}) (shared|imported|dropped)")


class Origin(StrEnum):
    """How a key relates to `store.keys_import_file`."""

    SHARED = "shared"  # it is not from there
    IMPORTED = "imported"
    DROPPED = "dropped"  # it was removed there


class SeenKey(NamedTuple):
    tenant: str
    origin: Origin


def seen_file(keys_file: Path | str) -> Path:
    return file_beside(keys_file, "seen")


def read_seen(keys_file: Path | str) -> dict[str, SeenKey]:
    """Return the keys that the gateway has had, by their SHA-256. Raises FilterConfigError.

    A key file that is lost has removed no key on purpose, so the result is then empty.
    """
    if not os.path.lexists(keys_file):
        return {}
    advice = "is damaged. Delete the file, which brings back the keys removed by hand"
    lines = read_lines(seen_file(keys_file), _LINE, SecretReader(), advice)
    return {found[1]: SeenKey(found[2], Origin(found[3])) for found in lines}


def render_seen(seen: Mapping[str, SeenKey]) -> bytes:
    return "".join(f"{digest} {key.tenant} {key.origin}\n" for digest, key in sorted(seen.items())).encode()


def next_keys(
    keys: list[ApiKey], seen: Mapping[str, SeenKey], offered: list[ApiKey], imported: Set[str] | None
) -> tuple[list[ApiKey], dict[str, SeenKey]]:
    """Return the key file's next *keys*, with the *offered* ones that never left, and all it has seen.

    *imported* has the SHA-256 of each key in the import file; None if there is none, or it is unreadable.
    """
    seen = dict(seen)
    kept = []
    for key in keys:
        was_imported = key.sha256 in seen and seen[key.sha256].origin is Origin.IMPORTED
        if was_imported and imported is not None and key.sha256 not in imported:
            seen[key.sha256] = SeenKey(key.tenant, Origin.DROPPED)
        else:
            kept.append(key)
    present = {key.sha256 for key in kept}
    for digest, key in {key.sha256: key for key in offered}.items():
        is_back = digest in seen and seen[digest].origin is Origin.DROPPED and digest in (imported or ())
        if digest not in present and (digest not in seen or is_back):
            kept.append(key)
    for key in kept:
        was_imported = key.sha256 in seen and seen[key.sha256].origin is Origin.IMPORTED
        is_imported = was_imported or key.sha256 in (imported or ())
        seen[key.sha256] = SeenKey(key.tenant, Origin.IMPORTED if is_imported else Origin.SHARED)
    return kept, seen


def describe_removal(digest: str, key: SeenKey, keys_file: Path | str) -> str:
    """Return the message for a key that is refused here, but not revoked."""
    where = "store.keys_import_file" if key.origin is Origin.DROPPED else keys_file
    return (
        f"key {digest[:8]} was removed from {where}, so this gateway refuses it. Others accept it: "
        f"run `praxis-edge key revoke {key.tenant} --id {digest[:8]}`. To accept it again, put it back, or "
        f"delete {seen_file(keys_file)}"
    )
