"""Hot reload of the routing overlay file.

The directory is watched, because writers replace the file or its `..data` symlink. Changes are debounced.
Parsing a large overlay can take a second, so it runs in a thread, under a lock so that a
configuration being built cannot miss an update. Requests keep their snapshot and never wait.
"""

import asyncio
import logging
from collections.abc import Callable, Container, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock

from edge.folder_watch import watch_folders
from edge.routing.overlay_store import OverlayStore, OverlayView, ReloadOutcome
from edge.telemetry.metrics import EdgeMetrics
from grid.contract.overlay import Overlay
from grid.contract.strict_json import MAX_BYTES
from grid.telemetry.metrics import Label

log = logging.getLogger("edge.overlay")

# Poll too, since network file systems and directories created later produce no events. A poll costs one read
# and one hash, in a thread.
_POLL_S = 1.0
# The watcher cannot be cancelled during its own debounce, so keep that short and wait for the rest here.
_STEP_MS = 25
_MAX_DEBOUNCE_ROUNDS = 10  # bounds the wait for a writer that never pauses
_UNCONFIGURED_GRACE_S = 10.0  # a cluster arrives in the topology file, which is reloaded separately
_RESCAN_S = 1.0  # delay before watching a newly configured file, which the build has already read

# Model and site label values over the life of the process.
_MAX_NAMES = 4_096

_REJECTED = "overlay rejected, the one in use stays"
_REJECTED_WITHOUT_FALLBACK = "overlay rejected, there is none yet"


@dataclass(slots=True, eq=False)
class OverlayFile:
    """An overlay file and its last good content.

    path: never resolved, because a symlink on it may change.
    logged_digest, logged_rejections, logged_unconfigured: the overlay digest, the count of rejected overlays
    and the count of candidates without a cluster that were last logged, so that none is logged twice.
    unconfigured_since: since when some candidate has had no cluster, in Unix seconds.
    """

    path: Path
    accepted: OverlayStore
    logged_digest: str = ""
    logged_rejections: int = 0
    logged_unconfigured: int = 0
    unconfigured_since: float | None = None
    _lock: Lock = field(default_factory=Lock)

    def reload(self, now: float) -> ReloadOutcome:
        """Read the routing overlay file, and make it the active overlay if it is valid and new.

        Returns the outcome, such as accepted or rejected. *now* is in Unix seconds. This call blocks.
        """
        content, modified_at = self.read()
        return self.offer(content, now, modified_at)

    def read(self) -> tuple[bytes | None, float | None]:
        """Return the file's content and modification time, each None if it cannot be read. Blocks."""
        return read(self.path), _modified_at(self.path)

    def offer(self, content: bytes | None, now: float, modified_at: float | None) -> ReloadOutcome:
        """Make *content* the active routing overlay if it is valid and new, and return the outcome.

        *content* is None if the file could not be read. This call blocks.
        """
        with self._lock:
            return self.accepted.offer(content, now, modified_at)

    def view(self, clusters: Container[str], sites: Mapping[str, str] | None = None) -> OverlayView:
        """Return a view of the routing overlay that follows later reloads of the file.

        *clusters* are the upstream clusters of the configuration that uses the view.
        """
        with self._lock:
            return self.accepted.view(clusters, sites)

    def unconfigured(self) -> int:
        """The number of overlay candidates whose cluster is not configured."""
        with self._lock:  # a build in another thread may add a view
            return self.accepted.unconfigured


def _modified_at(path: Path) -> float | None:
    try:
        return path.stat().st_mtime
    except OSError:
        return None


def read(path: Path) -> bytes | None:
    """Return an overlay file's bytes, or None if it is unreadable.

    At most one byte more than the size limit is read, so that the caller can detect an oversized file.
    """
    try:
        with path.open("rb") as opened:
            return opened.read(MAX_BYTES + 1)
    except OSError:
        return None


type ReloadCallback = Callable[[OverlayFile, ReloadOutcome], None]
"""A callback that is given the overlay file and the outcome after each attempt to reload it."""
type Reload = Callable[[OverlayFile, float], ReloadOutcome]


def count_reload(metrics: EdgeMetrics, file: OverlayFile, outcome: ReloadOutcome) -> None:
    """Count the outcome of an overlay reload in the metrics.

    For an accepted overlay, this also registers its models and sites as label values.
    """
    accepted = file.accepted
    metrics.overlays.add(outcome)
    if outcome is ReloadOutcome.REJECTED and accepted.last_rejection is not None:
        metrics.overlay_rejections.add(accepted.last_rejection.reason)
    elif outcome is ReloadOutcome.ACCEPTED and accepted.overlay is not None:
        register_labels(metrics, accepted.overlay)


def register_labels(metrics: EdgeMetrics, overlay: Overlay) -> None:
    """Allow the overlay's models and sites as metric label values, up to 4,096 values per label."""
    for label, names in (
        (metrics.model, [candidate.name for candidate in overlay.candidates]),
        (metrics.site, [candidate.site for candidate in overlay.candidates]),
    ):
        _add_label_values(label, names)


def _add_label_values(label: Label, names: list[str]) -> None:
    for name in names:
        if len(label.values) >= _MAX_NAMES:
            return
        label.values.add(name)


async def watch_overlays(
    current: Callable[[], Mapping[OverlayFile, int]],
    wall: Callable[[], float],
    on_reload: ReloadCallback,
    reload: Reload = OverlayFile.reload,
) -> None:
    """Reload each configured overlay file when it changes, until cancelled.

    *current* returns the files to watch, each with its debounce time in milliseconds. It is called every
    second, so that the watchers follow configuration reloads.
    """
    async with asyncio.TaskGroup() as group:
        tasks: dict[tuple[OverlayFile, int], asyncio.Task[None]] = {}
        while True:
            wanted = set(current().items())
            for key in tasks.keys() - wanted:
                tasks.pop(key).cancel()
            for key in wanted - tasks.keys():
                tasks[key] = group.create_task(watch_overlay(key[0], wall, on_reload, key[1], reload))
            await asyncio.sleep(_RESCAN_S)


async def watch_overlay(
    file: OverlayFile,
    wall: Callable[[], float],
    on_reload: ReloadCallback,
    debounce_ms: int = 25,
    reload: Reload = OverlayFile.reload,
) -> None:
    """Reload *file* after every change, until cancelled. *wall* returns Unix seconds."""
    signal, step_ms = _ChangeSignal(), min(debounce_ms, _STEP_MS)
    async with asyncio.TaskGroup() as group:
        group.create_task(_watch(file.path.parent, signal, step_ms))
        await asyncio.sleep(0)  # start the watch, then check once for earlier changes
        signal.event.set()
        while True:
            await signal.event.wait()
            await signal.debounce((debounce_ms - step_ms) / 1000)
            signal.event.clear()
            try:
                on_reload(file, await asyncio.to_thread(reload, file, wall()))
                _log_changes(file)
                _log_unconfigured(file, wall())
            except Exception:  # a bug triggered by a file must not stop the gateway
                log.exception("looking at the overlay failed")


@dataclass(slots=True)
class _ChangeSignal:
    """Wakes the reload loop. `changes` counts file system events, excluding polls."""

    event: asyncio.Event = field(default_factory=asyncio.Event)
    changes: int = 0
    debounced: int = 0

    async def debounce(self, quiet_s: float) -> None:
        """Wait until no file change has arrived for *quiet_s* seconds, but no longer than ten such periods.

        This returns at once if there has been no change, as when only the periodic poll woke the reload loop.
        """
        for _ in range(_MAX_DEBOUNCE_ROUNDS):
            if self.debounced == self.changes or quiet_s <= 0:
                return
            self.debounced = self.changes
            await asyncio.sleep(quiet_s)
        self.debounced = self.changes


async def _watch(folder: Path, signal: _ChangeSignal, step_ms: int) -> None:
    """Signal every change in *folder* and every poll interval, until cancelled."""
    while True:
        try:
            await _watch_one(folder, signal, step_ms)
        except FileNotFoundError:
            pass  # the directory may appear later
        except (OSError, RuntimeError) as error:
            log.warning("cannot watch the overlay, polling", extra={"reason": type(error).__name__})
        signal.event.set()
        await asyncio.sleep(_POLL_S)


async def _watch_one(folder: Path, signal: _ChangeSignal, step_ms: int) -> None:
    """Watch *folder* until it is replaced. Raises OSError or RuntimeError."""
    watched = _inode(folder)
    changes = watch_folders(folder, step=step_ms, debounce=10 * step_ms, rust_timeout=int(_POLL_S * 1000))
    async with aclosing(changes):
        async for has_changed in changes:
            signal.changes += has_changed
            signal.event.set()
            if _inode(folder) != watched:
                return


def _inode(folder: Path) -> int:
    """Identify the directory, to notice when it is recreated under the same name."""
    return folder.stat().st_ino


def _log_changes(file: OverlayFile) -> None:
    """Log the active overlay if it has changed, and the latest rejection of an overlay if it is new.

    This also covers overlays that were read while a configuration was being built.
    """
    accepted, known = file.accepted, file.accepted.overlay
    if known is not None and known.digest != file.logged_digest:
        file.logged_digest = known.digest
        log.info(
            "overlay accepted",
            extra={"revision": known.label, "digest": known.digest, "candidates": len(known.candidates)},
        )
    rejections = accepted.rejections.total()
    if accepted.last_rejection is not None and rejections != file.logged_rejections:
        file.logged_rejections = rejections
        reason, fault = accepted.last_rejection.reason, accepted.detail
        message = _REJECTED if known is not None else _REJECTED_WITHOUT_FALLBACK
        log.error(message, extra={"reason": reason, "fault": fault, "file": str(file.path)})


def _log_unconfigured(file: OverlayFile, now: float) -> None:
    """Warn about overlay candidates that have had no configured cluster for ten seconds.

    The warning is repeated only when their number changes.
    """
    count = file.unconfigured()
    if not count:
        file.unconfigured_since, file.logged_unconfigured = None, 0
    elif file.unconfigured_since is None:
        file.unconfigured_since = now
    elif count != file.logged_unconfigured and now - file.unconfigured_since >= _UNCONFIGURED_GRACE_S:
        file.logged_unconfigured = count
        log.warning("candidates without a configured cluster", extra={"count": count})
