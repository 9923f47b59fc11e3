"""Follows the configuration file and everything it reads, and takes over what is sound.

Directories are watched, not files: an editor, a kubelet and our own writers replace a file (or the `..data`
link beside it) rather than write into it. After an event there is a short silence to wait for, then all
contents are compared by digest, so that an event that changed nothing costs nothing. What is not sound is
logged and counted once, and tried again when something changes that it was made of; the configuration in use
stays whole, except that API keys removed from the files are revoked.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from watchfiles import awatch

from edge.config.problems import ConfigRejected
from edge.server.key_revocation import removed_keys
from edge.server.runtime_config import Built, digest
from grid.telemetry.metrics import Counter

log = logging.getLogger("edge.reload")

_DEBOUNCE_MS = 100
_LOOK_AGAIN_MS = 5000  # not every change makes an event: network file systems, files mounted singly


@dataclass(frozen=True, slots=True)
class Refused:
    """What was refused last. files: what it was made of. own, whole: digests, before it was built, of the
    files in use, and of those and *files*; the second is empty where it is to be tried again."""

    files: frozenset[Path] = frozenset()
    own: str = ""
    whole: str = ""
    problems: tuple[str, ...] = ()


@dataclass(slots=True)
class Reloader:
    """built: the configuration in use. build: makes the next one from the files, in a thread; raises
    ConfigRejected. apply: takes it into use; raises OSError. counter: by outcome. asked: set to look now.

    loaded_at: unix seconds of the configuration in use. rejections: since the start; last_rejection: first
    problem.
    """

    built: Built
    build: Callable[[Built], Built]
    apply: Callable[[Built], Awaitable[None]]
    counter: Counter
    wall: Callable[[], float]
    loaded_at: float
    rejections: int = 0
    last_rejection: str | None = None
    asked: asyncio.Event = field(default_factory=asyncio.Event)
    _refused: Refused = Refused()
    _has_revoked: bool = False  # then even the original files need a rebuild, to restore their keys

    def ask(self) -> None:
        """Look now, and say again what is wrong (SIGHUP)."""
        self._refused = Refused()
        self.asked.set()

    async def run(self) -> None:
        """Reloads at every change and whenever asked, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch())
            await asyncio.sleep(0)  # the watch stands now; what changed before it is found by looking once
            self.asked.set()
            while True:
                await self.asked.wait()
                self.asked.clear()
                await self.reload()

    async def reload(self) -> bool:
        """Whether another configuration is in use now. Never raises for what is wrong with one."""
        before = self.built
        own, whole = await self._look()
        if not self._is_news(own, whole):
            self.counter.add("unchanged")
            if own == before.digest and not self._has_revoked:
                self._refused = Refused()
            return False
        try:
            built = await asyncio.to_thread(self.build, before)
            if await asyncio.to_thread(digest, before.files) != own or built.files != before.files:
                # Something was written while we read, or may have been: what was built is taken, and looked
                # at again.
                built = replace(built, digest="")
            await self.apply(built)
        except ConfigRejected as rejected:
            await self._reject(Refused(rejected.files, own, whole, tuple(map(str, rejected.problems))))
            return False
        except OSError as error:  # an address may become free without a word
            await self._reject(Refused(frozenset(), own, "", (f"cannot bind: {error}",)))
            return False
        except Exception as error:  # a file that trips over a bug of ours must not end what serves
            log.exception("reload failed")
            await self._reject(
                Refused(frozenset(), own, whole, (f"cannot be built: {type(error).__name__}",))
            )
            return False
        self.built, self._refused, self._has_revoked = built, Refused(), False
        self.loaded_at = self.wall()
        self.counter.add("applied")
        if not built.digest:
            self.asked.set()
        log.info("configuration applied", extra={"digest": built.digest})
        return True

    async def _revoke_removed_keys(self) -> None:
        try:
            removed = await asyncio.to_thread(removed_keys, self.built)
        except Exception:  # as in reload: no file may stop the gateway
            log.exception("checking for revoked API keys failed")
            return
        for auth, digests in removed:
            auth.revoke(digests)
            self._has_revoked = True
            log.warning("API keys revoked", extra={"filter": auth.place, "count": len(digests)})

    async def _reject(self, refused: Refused) -> None:
        """Revoke removed API keys, and report the rejection unless it repeats the last one."""
        await self._revoke_removed_keys()
        before, looked_at = self._refused, self._files
        self._refused = refused
        if self._files != looked_at:  # its digest is of other files: look once more, now at the right ones
            self._refused = replace(refused, whole="")
            self.asked.set()
        if not before.whole and (before.own, before.problems) == (refused.own, refused.problems):
            return
        self.rejections += 1
        self.last_rejection = refused.problems[0]
        self.counter.add("rejected")
        log.error("configuration rejected, the one in use stays", extra={"problems": list(refused.problems)})

    @property
    def _files(self) -> frozenset[Path]:
        """What may make a difference."""
        return self.built.files | self._refused.files

    async def _look(self) -> tuple[str, str]:
        """Digests of the files in use, and of all that may make a difference."""
        own = await asyncio.to_thread(digest, self.built.files)
        return own, own if self._files == self.built.files else await asyncio.to_thread(digest, self._files)

    def _is_news(self, own: str, whole: str) -> bool:
        return (own != self.built.digest or self._has_revoked) and whole != self._refused.whole

    async def _watch(self) -> None:
        """Watches the folders of all files read; begins anew when a reload reads others.

        Where the system has no more watches to give, it looks every so often instead.
        """
        polls = False
        while True:
            folders = watched(self._files)
            if not folders:  # all gone for the moment, as while a folder is exchanged
                await asyncio.sleep(_LOOK_AGAIN_MS / 1000)
                continue
            try:
                await self._watch_folders(folders, polls=polls)
            except (
                OSError,
                RuntimeError,
            ) as error:  # the second is how the watcher says what the first is to others
                log.warning("cannot watch, polling instead", extra={"reason": type(error).__name__})
                polls = True

    async def _watch_folders(self, folders: tuple[Path, ...], *, polls: bool) -> None:
        """Until other folders are to be watched. Raises OSError or RuntimeError when the system refuses."""
        changes = awatch(
            *folders,
            recursive=False,
            step=_DEBOUNCE_MS,
            force_polling=polls,
            poll_delay_ms=_LOOK_AGAIN_MS // 10,
            rust_timeout=_LOOK_AGAIN_MS,
            yield_on_timeout=True,
        )
        async for change in changes:
            if change or await self._differs():
                self.asked.set()
            if watched(self._files) != folders:
                return

    async def _differs(self) -> bool:
        """Whether something changed without an event, as files mounted one by one do; what was refused is not
        told again."""
        return self._is_news(*await self._look())


def watched(files: frozenset[Path]) -> tuple[Path, ...]:
    """The folders that hold *files*, each once, those that exist."""
    return tuple(sorted({file.parent for file in files if file.parent.is_dir()}))
