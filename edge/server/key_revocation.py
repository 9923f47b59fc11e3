"""Find the API keys that were removed from a configuration whose reload was rejected.

A broken certificate or a typo must not keep a revoked key working. A rejected reload never adds a key,
because the limits and grants written for that key are not active.
"""

import json
import re
from collections.abc import Mapping
from pathlib import Path

from pydantic import TypeAdapter

from edge.config.expand import FilePath, LoadContext
from edge.config.load import LoadedConfig, load_partial
from edge.config.problems import ConfigRejected
from edge.filters.api_key_auth.filter import ApiKeyAuth
from edge.filters.api_key_auth.key_file import read_revoked
from edge.filters.api_key_auth.options import MAX_FILE_BYTES
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.server.runtime_config import RuntimeConfig

_SHA256 = re.compile(r"[0-9a-f]{64}", re.IGNORECASE)
_FILE_PATH: TypeAdapter[str] = TypeAdapter(FilePath)


def api_key_filters(config: RuntimeConfig) -> dict[str, ApiKeyAuth]:
    """Return the `api_key_auth` filters by ID."""
    return {auth.filter_id: auth for auth in config.filters(ApiKeyAuth)}


def removed_keys(config: RuntimeConfig) -> list[tuple[ApiKeyAuth, set[bytes]]]:
    """Return each active `api_key_auth` filter with the hashes of its keys that were removed on disk.

    Revoked keys count as removed, and filters that lost no key are left out. Blocks.
    """
    active = config.loaded
    try:
        edited = load_partial(Path(active.document.file), active.load_context.environ)
    except ConfigRejected:
        edited = active
    removed = []
    for filter_id, auth in api_key_filters(config).items():
        old = _options(active, filter_id)
        new = _options(edited, filter_id)
        inline = _digests(new.get("keys", old.get("keys")))
        file = new.get("file", old.get("file"))
        in_file = _file_digests(file, active.load_context)
        listed = inline | (auth.file_digests if in_file is None else in_file)
        valid = listed - _revoked_digests(file, active.load_context)
        if digests := auth.tenants.keys() - valid:
            removed.append((auth, digests))
    return removed


def _options(loaded: LoadedConfig, filter_id: str) -> Mapping[str, object]:
    """Return the unvalidated options of the `api_key_auth` filter *filter_id*, or {} if it is not found.

    An omitted `keys` or `file` is filled in as empty, unless the filter has no options or an unknown one,
    which may be a misspelling.
    """
    for chain in loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.filter == "api_key_auth" and filter_id.startswith(f"{chain.name}/"):
                given = entry.options
                # If every option is known, a missing `keys` or `file` was removed on purpose, which revokes
                # its keys. Beside an unknown option it may only be misspelt, and its keys must keep working.
                if given and given.keys() <= ApiKeyAuth.config.model_fields.keys():
                    return {"keys": [], "file": None, **given}
                return given
    return {}


def _file_digests(file: object, load_context: LoadContext) -> set[bytes] | None:
    """Return the API key hashes in a key file, or None if it is unreadable or has no list of keys.

    If *file* is None, no file is configured, and the result is the empty set.
    """
    if file is None:
        return set()
    try:
        path = _FILE_PATH.validate_python(file, context=load_context)
        content = json.loads(SecretReader().read(path, limit=MAX_FILE_BYTES))
    except FilterConfigError, ValueError, RecursionError:
        return None
    has_list = isinstance(content, dict) and isinstance(content.get("keys"), list)
    return _digests(content) if has_list else None


def _revoked_digests(file: object, load_context: LoadContext) -> set[bytes]:
    """Return the key hashes in the revocation list beside a key *file*; none if it is unreadable."""
    try:
        path = _FILE_PATH.validate_python(file, context=load_context)
        return _digests(read_revoked(path, SecretReader()))
    except FilterConfigError, ValueError:
        return set()


def _digests(entries: object) -> set[bytes]:
    """Return every SHA-256 hex digest that appears anywhere in *entries*.

    Nothing is validated, so that a malformed entry neither revokes a key nor blocks other revocations.
    """
    return {bytes.fromhex(digest) for digest in _SHA256.findall(str(entries))}
