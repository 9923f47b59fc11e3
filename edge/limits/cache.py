"""Keep every gateway's limits, and this gateway's ID, in files beside the key file.

`KEYFILE.limits` has the documents, so that limits hold during an outage of the store and can refill it.
`KEYFILE.id` has a random number. Callers that write hold the lock of the key file's directory.
"""

import os
import secrets
from pathlib import Path

import msgspec

from edge.filters.api_key_auth.key_file import file_beside
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.limits.documents import Known, derive_id

_MAX_BYTES = 256 * 1024 * 1024


def limits_file(keys_file: Path | str) -> Path:
    return file_beside(keys_file, "limits")


def id_file(keys_file: Path | str) -> Path:
    return file_beside(keys_file, "id")


def read_known(keys_file: Path | str) -> Known | None:
    """Return the cached documents, or None if there is no cache. Raises FilterConfigError."""
    file = limits_file(keys_file)
    if not os.path.lexists(file):
        return None
    try:
        return msgspec.json.decode(SecretReader().read(str(file), limit=_MAX_BYTES), type=Known)
    except ValueError, RecursionError, msgspec.MsgspecError:
        why = f"{file} is damaged: delete it while the store is up, and the gateway fetches its limits again"
        raise FilterConfigError(why) from None


def render_known(known: Known) -> bytes:
    return msgspec.json.format(msgspec.json.encode(known, order="sorted")) + b"\n"


def new_seed() -> bytes:
    """Return the content of a new `KEYFILE.id`."""
    return f"{secrets.token_hex(16)}\n".encode()


def first_id(keys_file: Path | str, config_file: Path | str) -> str:
    """Return the ID that the gateway starts with, or "" if it has none yet. Raises FilterConfigError.

    It survives restarts and new host names. A copy of the file has another inode, and so gives another ID.
    """
    file = id_file(keys_file)
    try:
        with file.open("rb") as opened:
            seed, inode = opened.read(64), os.fstat(opened.fileno()).st_ino
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise FilterConfigError(f"{file} cannot be read: {error.strerror}") from None
    # Links are not resolved, because the kubelet moves a mounted ConfigMap at each update.
    return derive_id(seed, inode, os.path.abspath(config_file))  # noqa: PTH100
