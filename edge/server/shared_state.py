"""Read what a gateway that shares keys has from its peers, for the configuration that is being built."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from pydantic import TypeAdapter, ValidationError

from edge.chain import Chain
from edge.config.expand import FilePath
from edge.config.limits import NO_LIMITS, Limits
from edge.config.load import LoadedConfig
from edge.filters.api_key_auth.filter import ApiKeyAuth
from edge.filters.api_key_auth.key_file import read_revoked
from edge.filters.api_key_auth.seen import describe_removal, read_seen, seen_file
from edge.filters.registry import Inheritance
from edge.filters.secret_reader import SecretReader
from edge.limits import cache
from edge.limits.documents import Known
from edge.limits.filters import add_missing_filters, unenforceable
from edge.limits.rules import combine
from edge.limits.standing import Standing, find_standing
from edge.limits.stated import stated_limits

_FILE_PATH: TypeAdapter[str] = TypeAdapter(FilePath)


def shared_key_file(loaded: LoadedConfig) -> str | None:
    """Return the key file that the configuration shares through its store, or None."""
    store = loaded.gateway.store
    if store is None or store.keys_secret_file is None:
        return None
    for chain in loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.filter == "api_key_auth":
                with suppress(ValidationError):  # it has no file, or building the filter reports the error
                    return _FILE_PATH.validate_python(entry.options.get("file"), context=loaded.load_context)
    return None


def read_standing(loaded: LoadedConfig, keys_file: str, files: SecretReader, before: Known) -> Standing:
    """Return the limits that a gateway publishes and inherits. Raises FilterConfigError.

    The documents from *before* a reload stay in force if the cache has been deleted.
    """
    files.watch_optional(cache.limits_file(keys_file))
    files.watch_optional(seen_file(keys_file))
    known = cache.read_known(keys_file) or before
    own_defaults = loaded.gateway.store.own_defaults if loaded.gateway.store else []
    first_id = cache.first_id(keys_file, loaded.document.file)
    return find_standing(stated_limits(loaded), own_defaults, known, first_id)


def inheritance(loaded: LoadedConfig, standing: Standing) -> Inheritance:
    by_listener = {name: limits for name, limits in standing.listeners.items() if limits != NO_LIMITS}
    by_chain: dict[str, Limits] = {}
    for listener in loaded.gateway.listeners:
        for name in listener.filter_chains:
            by_chain[name] = combine(
                [by_chain.get(name, NO_LIMITS), by_listener.get(listener.name, NO_LIMITS)]
            )
    return Inheritance(by_listener, by_chain, add_missing_filters)


def find_problems(standing: Standing, chains: Mapping[str, Chain], keys_file: str) -> Iterator[str]:
    """Yield a message for each shared limit or key that needs the operator. Raises FilterConfigError."""
    yield from standing.abandoned
    accepted: set[str] = set()
    for name, chain in chains.items():
        for setting in unenforceable(chain.steps, standing.listeners.get(name, NO_LIMITS)):
            yield (
                f"the listener {name} refuses the tenants whose {setting} other gateways limit, as it has "
                "no grid_route filter that could apply that limit: route with one"
            )
        for auth in chain.filters(ApiKeyAuth):
            accepted.update(digest.hex() for digest in auth.tenants)
    revoked = read_revoked(keys_file, SecretReader())
    for digest, key in read_seen(keys_file).items():
        if digest not in accepted and digest not in revoked:
            yield describe_removal(digest, key, keys_file)
