"""The background task that keeps a gateway's API keys and limits in sync with the Redis or Valkey store.

`edge.keys.sharing` does the merging. New keys and limits take effect with the reload that their files cause.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from edge.filters.api_key_auth.key_file import revocations_file
from edge.filters.api_key_auth.seen import seen_file
from edge.keys.key_store import KeysUnchanged, list_keys
from edge.keys.names import read_names
from edge.keys.shared_limits import Author
from edge.limits.cache import limits_file
from edge.limits.rules import inherit
from edge.server.first_sync import FirstSync
from edge.server.key_revocation import api_key_filters
from edge.server.runtime_config import RuntimeConfig

if TYPE_CHECKING:
    from edge.keys.sharing import SharedKeys

log = logging.getLogger("edge.store")

# An edited key file takes two polls and a reload to reach the other gateways, within five seconds.
_POLL_S: Final = 1.5
_FULL_SYNC_S: Final = 60  # repairs records that were removed without a new stamp


class KeySync:
    """Merges the gateway's API key file with the shared store whenever either has changed."""

    def __init__(self) -> None:
        self._shared: SharedKeys | None = None
        self._synced: object = None
        self._listed: set[str] = set()
        self._dropped_at: object = None
        self._warnings: list[str] = []
        self._lock = asyncio.Lock()
        self._first: FirstSync | None = None
        self._is_new = False
        self._awaits_reload = False

    def await_shared_keys(self, config: RuntimeConfig, *, has_never_served: bool) -> None:
        """At start-up, decide whether readiness must wait until the store's API keys have been fetched.

        It must if the shared key file is missing, or its first sync was still pending at the last stop. It
        must also if the gateway has never served, and the file has only the one named key that a new site
        starts with. This method itself does not wait.
        """
        file = _shared_file(config)
        if file is not None:
            self._first = FirstSync(Path(file))
            if has_never_served and _has_only_a_sites_first_key(Path(file)):
                self._first.begin()
            self._is_new = self._first.is_awaited or has_never_served

    def lacks_shared_keys(self, config: RuntimeConfig | None) -> bool:
        """Return whether a new gateway has yet to fetch the store's API keys and limits, or to load them."""
        if self._first is None or config is None or _shared_file(config) is None:
            return False
        if self._awaits_reload:
            missing = set(self._listed)
            for auth in api_key_filters(config).values():
                missing.difference_update(digest.hex()[:8] for digest in auth.file_digests)
            self._awaits_reload = bool(missing) or self._lacks_limits(config)
        return self._first.is_awaited or self._awaits_reload

    def _lacks_limits(self, config: RuntimeConfig) -> bool:
        if self._shared is None:
            return False
        limits = self._shared.limits
        peers = [each.limits for each in limits.known.documents.values() if each.gateway != limits.own_id]
        return inherit(config.limits.own, peers) != config.limits.inherited

    async def run(self, current: Callable[[], RuntimeConfig]) -> None:
        """Sync the current configuration's key file with the store regularly, until cancelled."""
        while True:
            await asyncio.sleep(_POLL_S)
            async with self._lock:
                await self._sync(current())

    async def prepare(self, config: RuntimeConfig, in_force: RuntimeConfig | None) -> None:
        """Merge *config*'s API key file with the store before *config* takes effect.

        This does nothing if *in_force*, the active configuration (None at start), already shares the same
        file. The merge cannot wait, because the file's keys may have been revoked at another gateway. Or the
        file may not exist yet, which would fail readiness.
        """
        if in_force is None or _shared_file(config) != _shared_file(in_force):
            async with self._lock:
                await self._sync(config)

    async def _sync(self, config: RuntimeConfig) -> None:
        """Merge the key file with the store once, if *config* shares keys and either may have changed.

        Revoked keys stop working at once. A failure is logged, and leaves the current keys in force.
        """
        plan = config.store[1] if config.store else None
        if self._shared is not None and self._shared.plan is not plan:
            await self.close()
        if config.store is None:
            return
        store, plan = config.store
        if plan.keys_file is None:
            store.note_failure(self, None)
            return
        from edge.keys.sharing import OtherSecret, SharedKeys
        from edge.store.connection import StoreFailure

        if self._shared is None:
            document = config.loaded.document
            author = Author(Path(document.file), document.text, config.limits.published)
            self._shared = SharedKeys(plan, Path(plan.keys_file), author)
        shared = self._shared
        try:
            state = (await shared.stamp(), _versions(shared.file), time.monotonic() // _FULL_SYNC_S)
            warnings = self._warnings if state == self._synced else await self._merge(shared)
            await shared.keep_alive()
            if state == self._synced:
                return
            self._synced = state
            store.note_failure(self, None)
        except (StoreFailure, KeysUnchanged) as error:
            if isinstance(error, OtherSecret) and self._first is not None:
                self._first.begin()
            self._synced = None
            warnings = [error.describe() if isinstance(error, StoreFailure) else str(error)]
            store.note_failure(self, str(error))
            await self._drop_unimported(shared)
        for auth in api_key_filters(config).values():
            auth.revoke(shared.revoked)
        for warning in warnings:
            if warning not in self._warnings:
                log.warning("shared keys need attention", extra={"reason": warning})
        self._warnings = warnings

    async def _merge(self, shared: SharedKeys) -> list[str]:
        """Merge the key file with the store, and return warnings."""
        warnings = await shared.sync(is_new=self._is_new)
        self._listed = await asyncio.to_thread(_key_ids, shared.file)
        if self._is_new and self._first is not None:
            self._is_new = False
            self._awaits_reload = True
            self._first.end()
        return warnings

    async def _drop_unimported(self, shared: SharedKeys) -> None:
        """Refuse the keys that have left the import file, although the store cannot be used."""
        if shared.import_file is not None and _versions(shared.import_file) != self._dropped_at:
            self._dropped_at = _versions(shared.import_file)
            with suppress(KeysUnchanged):  # the reload reports an unreadable file
                await asyncio.to_thread(shared.drop_unimported)

    async def close(self) -> None:
        shared = self._shared
        self._shared = None
        self._synced = self._dropped_at = None
        if shared is not None:
            await shared.close()


def _shared_file(config: RuntimeConfig) -> str | None:
    return config.store[1].keys_file if config.store else None


def _key_ids(keys_file: Path) -> set[str]:
    """Return the IDs of the API keys in *keys_file*, or an empty set if the file is unreadable or invalid."""
    try:
        return {key.id for key in list_keys(keys_file)}
    except KeysUnchanged:
        return set()


def _has_only_a_sites_first_key(keys_file: Path) -> bool:
    named = {digest[:8] for digest in read_names(keys_file)}
    return len(named) == 1 and _key_ids(keys_file) == named


def _versions(keys_file: Path) -> list[tuple[int, int, int]]:
    versions = []
    for file in (keys_file, revocations_file(keys_file), seen_file(keys_file), limits_file(keys_file)):
        with suppress(OSError):
            found = file.stat()
            versions.append((found.st_ino, found.st_ctime_ns, found.st_size))
    return versions
