"""Hot reload of the configuration file and every file it refers to.

Directories are watched, because editors and the kubelet replace a file or its `..data` symlink. Events are
debounced and contents compared by digest, so a no-op change triggers no rebuild. An invalid configuration is
logged and counted once, and retried when one of its files changes. The active one stays unchanged, except
that API keys removed from the files are revoked, and tenants with new inherited limits are suspended.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from edge.config.limits import Suspension
from edge.config.problems import ConfigRejected
from edge.filters.secret_reader import FilterConfigError
from edge.folder_watch import watch_folders
from edge.server.key_revocation import removed_keys
from edge.server.runtime_config import RuntimeConfig, digest
from edge.server.tenant_suspension import suspend, tenants_to_suspend
from grid.telemetry.metrics import Counter
from praxis_frozen import Frozen

log = logging.getLogger("edge.reload")

_DEBOUNCE_MS = 100
_POLL_MS = 5000  # network file systems and single-file mounts produce no events


class WorkersDisagree(Exception):
    """A worker could not build the configuration, or read different files from the supervisor."""


class RejectedReload(Frozen):
    """The last rejected configuration.

    files: the files it depends on.
    active_digest: hash of the active configuration's files before the build.
    watched_digest: hash of the active configuration's files plus `files`; empty to force a retry.
    """

    files: frozenset[Path] = frozenset()
    active_digest: str = ""
    watched_digest: str = ""
    problems: tuple[str, ...] = ()


@dataclass(slots=True)
class ConfigReloader:
    """Rebuild and activate the configuration when its files change.

    build: builds the next configuration, in a thread; raises ConfigRejected.
    apply: activates it; raises OSError or WorkersDisagree.
    loaded_at: when the active configuration was loaded, in Unix seconds.
    last_rejection: the first problem of the last rejected configuration.
    on_revoke: receives the API key digests that a rejected reload revokes, by filter ID.
    on_suspend: receives the tenants that a rejected reload suspends, by listener.
    """

    config: RuntimeConfig
    build: Callable[[RuntimeConfig], RuntimeConfig]
    apply: Callable[[RuntimeConfig], Awaitable[None]]
    counter: Counter
    wall: Callable[[], float]
    loaded_at: float
    rejections: int = 0
    last_rejection: str | None = None
    requested: asyncio.Event = field(default_factory=asyncio.Event)
    on_revoke: Callable[[dict[str, set[bytes]]], None] | None = None
    on_suspend: Callable[[dict[str, list[Suspension]]], None] | None = None
    _suspended: dict[str, list[Suspension]] = field(default_factory=dict)
    _rejected: RejectedReload = field(default_factory=RejectedReload)
    _has_revoked: bool = False  # then even the original files need a rebuild, to restore keys and tenants
    _deleted: frozenset[Path] = frozenset()

    def is_rejected(self) -> bool:
        """Return whether the configuration on disk was rejected, so that an older one is active."""
        return bool(self._rejected.problems)

    def request_reload(self) -> None:
        """Ask for a reload at once, as on SIGHUP, and report the problems of a rejected configuration again.

        Files that still match the active configuration are not rebuilt.
        """
        self._rejected = RejectedReload()
        self.requested.set()

    async def run(self) -> None:
        """Reload on every change or request, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch())
            await asyncio.sleep(0)  # start the watch, then check once for earlier changes
            self.requested.set()
            while True:
                await self.requested.wait()
                self.requested.clear()
                await self.reload()

    async def reload(self) -> bool:
        """Rebuild and activate the configuration if its files changed.

        Return True if a new one was activated.

        Invalid files never raise. They are reported, and the active configuration stays.
        """
        before = self.config
        active_digest, watched_digest = await self._read_digests()
        if not self._has_changed(active_digest, watched_digest):
            self.counter.add("unchanged")
            if active_digest == before.digest and not self._has_revoked:
                self._rejected = RejectedReload()
            return False
        try:
            config = await asyncio.to_thread(self.build, before)
            if await asyncio.to_thread(digest, before.files) != active_digest or config.files != before.files:
                # A file may have changed during the build. Activate this result, then reload again.
                config = replace(config, digest="")
            await self.apply(config)
        except ConfigRejected as rejected:
            await self._reject(
                RejectedReload(
                    rejected.files, active_digest, watched_digest, tuple(map(str, rejected.problems))
                )
            )
            return False
        # Another process may hold the new address. No file changes when it lets go, so the empty digest makes
        # the next check try again.
        except OSError as error:
            await self._reject(RejectedReload(frozenset(), active_digest, "", (f"cannot bind: {error}",)))
            return False
        except WorkersDisagree:
            # Each worker reads the files itself, so an edit during the reload makes them disagree. That calls
            # for another reload. Only unchanged files prove that a worker cannot build the configuration.
            if await self._read_digests() == (active_digest, watched_digest):
                await self._reject(
                    RejectedReload(frozenset(), active_digest, "", ("a worker cannot build it",))
                )
            else:
                self.requested.set()
            return False
        except Exception as error:  # a bug triggered by a file must not stop the gateway
            log.exception("reload failed")
            await self._reject(
                RejectedReload(
                    frozenset(), active_digest, watched_digest, (f"cannot be built: {type(error).__name__}",)
                )
            )
            return False
        self.config, self._rejected, self._has_revoked = config, RejectedReload(), False
        self._suspended = {}
        self.loaded_at = self.wall()
        self.counter.add("applied")
        if not config.digest:
            self.requested.set()
        log.info("configuration applied", extra={"digest": config.digest})
        return True

    async def _revoke_removed_keys(self) -> None:
        try:
            removed = await asyncio.to_thread(removed_keys, self.config)
        except Exception:  # as in reload: no file may stop the gateway
            log.exception("checking for revoked API keys failed")
            return
        if removed and self.on_revoke is not None:
            self.on_revoke({auth.filter_id: digests for auth, digests in removed})
        for auth, digests in removed:
            auth.revoke(digests)
            self._has_revoked = True
            log.warning("API keys revoked", extra={"filter": auth.filter_id, "count": len(digests)})

    async def _suspend_tenants(self) -> None:
        try:
            suspended = await asyncio.to_thread(tenants_to_suspend, self.config)
        except FilterConfigError:  # the rejection names the damaged file
            return
        except Exception:  # as in reload: no file may stop the gateway
            log.exception("checking for new inherited limits failed")
            return
        if suspended == self._suspended:
            return
        self._suspended, self._has_revoked = suspended, True
        if self.on_suspend is not None:
            self.on_suspend(suspended)
        suspend(self.config, suspended)
        if suspended:
            note = "other gateways have new limits for them, which load once the configuration is fixed"
            log.warning("tenants suspended", extra={"note": note})

    async def _reject(self, rejection: RejectedReload) -> None:
        """Record a rejected reload, and revoke the API keys that were removed from the files on disk.

        The rejection is logged and counted, unless it only comes from an automatic retry that failed in the
        same way as before.
        """
        await self._revoke_removed_keys()
        await self._suspend_tenants()
        before, watched_before = self._rejected, self._files
        self._rejected = rejection
        if self._files != watched_before:  # the digest covered other files, so check again
            self._rejected = replace(rejection, watched_digest="")
            self.requested.set()
        if not before.watched_digest and (before.active_digest, before.problems) == (
            rejection.active_digest,
            rejection.problems,
        ):
            return
        self.rejections += 1
        self.last_rejection = rejection.problems[0]
        self.counter.add("rejected")
        log.error(
            "configuration rejected, the one in use stays", extra={"problems": list(rejection.problems)}
        )

    @property
    def _files(self) -> frozenset[Path]:
        """The files of the active and the last rejected configuration."""
        return self.config.files | self._rejected.files

    async def _read_digests(self) -> tuple[str, str]:
        """Return two hashes of file contents: of the active configuration's files, and of all watched files.

        The watched files include those of the last rejected configuration.
        """
        active_digest = await asyncio.to_thread(digest, self.config.files)
        return active_digest, active_digest if self._files == self.config.files else await asyncio.to_thread(
            digest, self._files
        )

    def _has_changed(self, active_digest: str, watched_digest: str) -> bool:
        return (
            active_digest != self.config.digest or self._has_revoked
        ) and watched_digest != self._rejected.watched_digest

    async def _watch(self) -> None:
        """Watch the directories of all files, falling back to polling when the system is out of watches."""
        polls = False
        while True:
            folders = watched_folders(self._files)
            if not folders:  # for example while a directory is being replaced
                await self._poll_once()
                continue
            try:
                await self._watch_folders(folders, polls=polls)
            except (OSError, RuntimeError) as error:
                if polls:
                    await self._poll_once()
                else:
                    log.warning("cannot watch, polling instead", extra={"reason": type(error).__name__})
                    polls = True

    async def _poll_once(self) -> None:
        """Sleep for one polling interval, and then request a reload if the configuration's files changed."""
        await asyncio.sleep(_POLL_MS / 1000)
        if await self._differs():
            self.requested.set()

    async def _watch_folders(self, folders: tuple[Path, ...], *, polls: bool) -> None:
        """Request a reload whenever the configuration's files in *folders* change.

        Returns when a different set of directories needs watching. Raises OSError or RuntimeError.
        """
        changes = watch_folders(
            *folders,
            step=_DEBOUNCE_MS,
            force_polling=polls,
            poll_delay_ms=_POLL_MS // 10,
            rust_timeout=_POLL_MS,
        )
        async with aclosing(changes):
            async for _ in changes:
                await self._warn_of_deleted_files()
                if await self._differs():
                    self.requested.set()
                if watched_folders(self._files) != folders:
                    return

    async def _warn_of_deleted_files(self) -> None:
        deleted = await asyncio.to_thread(_deleted_files, self.config.files)
        for file in sorted(deleted - self._deleted):
            note = "it was replaced outside its mount; restart the gateway, and mount the directory instead"
            log.warning("file can no longer change", extra={"file": str(file), "note": note})
        self._deleted = deleted

    async def _differs(self) -> bool:
        """Return whether the files have changed in a way that needs a reload.

        Content that was already rejected does not count, but a revert to the active content does.
        """
        active_digest, watched_digest = await self._read_digests()
        is_undone = self.is_rejected() and active_digest == self.config.digest
        return is_undone or self._has_changed(active_digest, watched_digest)


def _deleted_files(files: frozenset[Path]) -> frozenset[Path]:
    """Return the files that were deleted or replaced on the host but are still bind-mounted here.

    No edit or key revocation can reach such a file.
    """
    deleted = set()
    for file in files:
        with suppress(OSError):
            status = file.stat()
            # A file that is replaced during the first `stat` also shows no links, but its path then leads to
            # a new inode. A bind mount of a single file keeps the old inode.
            if status.st_nlink == 0 and file.stat().st_ino == status.st_ino:
                deleted.add(file)
    return frozenset(deleted)


def watched_folders(files: frozenset[Path]) -> tuple[Path, ...]:
    """Return the distinct directories of *files* that can be listed. Files in the others are polled."""
    folders = {file.parent for file in files}
    return tuple(sorted(folder for folder in folders if os.access(folder, os.R_OK) and folder.is_dir()))
