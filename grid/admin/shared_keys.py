"""The gossip and affinity keys that all sites share, and the record of which ones are current."""

import secrets

from grid.admin.certificates import Key
from grid.admin.folder import AdminError, GridFolder
from grid.admin.invitation import Invitation, SharedKeys

_KEYS_ID = "_ca/shared-keys.id"
_RETIRED_KEYS = "_ca/retired-keys.ids"
_SHARED_KEYS = "_ca/secrets/gossip.key", "_ca/secrets/affinity.key"
_KEY_FORMAT = "it must be 32 raw bytes, as from `openssl rand -out FILE 32`"


def create_keys(folder: GridFolder) -> None:
    for name in _SHARED_KEYS:
        folder.create(name, secrets.token_bytes(32))


def read_keys(folder: GridFolder) -> SharedKeys:
    keys = [folder.read(name, _parse_shared_key, _KEY_FORMAT, is_text=False) for name in _SHARED_KEYS]
    return SharedKeys(*keys)


def record_keys(folder: GridFolder, keys: SharedKeys) -> None:
    """Record *keys* as the grid's current shared keys, and the previous ones as retired.

    Raises AdminError for retired keys, because a revoked site may still have them.
    """
    retired = _retired_keys(folder)
    if keys.id in retired:
        raise AdminError(
            f"{folder.root / _SHARED_KEYS[0]} is older than the grid: it has been replaced; restore the "
            "current one, or make a new one"
        )
    if folder.has(_KEYS_ID):
        current = _keys_id(folder)
        if current == keys.id:
            return
        folder.write(_RETIRED_KEYS, "".join(f"{each}\n" for each in (*retired, current)).encode())
    folder.write(_KEYS_ID, f"{keys.id}\n".encode())


def current_keys(folder: GridFolder, invitation: Invitation, key: Key) -> SharedKeys:
    """Decrypt an invitation's shared keys. Raises AdminError if they are not the grid's current keys."""
    is_retired = invitation.keys_id in _retired_keys(folder)
    if is_retired or (folder.has(_KEYS_ID) and _keys_id(folder) != invitation.keys_id):
        raise AdminError(
            f"the invitation has other keys than {folder.root / _KEYS_ID} names; get both from "
            f"`grid-admin invite {invitation.site}`"
        )
    return invitation.shared_keys(key)


def _keys_id(folder: GridFolder) -> str:
    return folder.read(_KEYS_ID, lambda data: data.decode().strip(), "get it from `grid-admin invite`")


def _retired_keys(folder: GridFolder) -> list[str]:
    if not folder.has(_RETIRED_KEYS):
        return []
    return folder.read(_RETIRED_KEYS, lambda data: data.decode().split(), "restore it")


def _parse_shared_key(data: bytes) -> bytes:
    if len(data) != 32:
        raise ValueError
    return data
