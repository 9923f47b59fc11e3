"""Writes, drift repair and reconnects with a fake API and a real file."""

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from grid.contract.overlay import Scope
from grid.kube.api import CONFIG_MAP, KubeError
from grid.sync import file, metrics
from grid.sync.state import SyncOutcome
from grid.sync.syncer import OverlaySource, OverlaySyncer
from tests.grid.kit.fake_kube import FakeKube
from tests.kit.eventually import soon
from tests.kit.overlays import GENERATED_AT_S, candidate, document, encoded

NAME, NAMESPACE, KEY = "grid-overlay-production-edge", "grid-system", "grid-config.json"


def numbered(revision: int, **changes: object) -> dict[str, Any]:
    return document([candidate(fresh=revision % 2 == 0)], revision=revision, **changes)


async def put(kube: FakeKube, text: str | dict[str, Any] | None) -> None:
    text = encoded(text).decode() if isinstance(text, dict) else text
    data = {} if text is None else {KEY: text}
    await kube.apply(CONFIG_MAP, {"metadata": {"name": NAME, "namespace": NAMESPACE}, "data": data})


def syncer(kube: FakeKube, output: Path, **changes: Any) -> OverlaySyncer:
    holder: list[OverlaySyncer] = []
    counted = metrics.SyncMetrics(lambda: holder[0].state, lambda: GENERATED_AT_S)
    source = OverlaySource(NAMESPACE, NAME, KEY, Scope(network="production"))
    made = OverlaySyncer(kube, source, output, counted, lambda: GENERATED_AT_S, lambda: 0.0, **changes)
    holder.append(made)
    return made


@contextlib.asynccontextmanager
async def running(made: OverlaySyncer) -> AsyncIterator[OverlaySyncer]:
    async with asyncio.TaskGroup() as group:
        task = group.create_task(made.run())
        try:
            yield made
        finally:
            task.cancel()


def revision(path: Path) -> int | None:
    """The revision in the file; None if there is no file."""
    return int(json.loads(path.read_bytes())["revision"]) if path.exists() else None


def spoil(path: Path, data: bytes | None) -> None:
    path.unlink() if data is None else path.write_bytes(data)


def inode(path: Path) -> int:
    return path.stat().st_ino


def block(path: Path) -> None:
    """A folder where the file was: it cannot be replaced, nor read."""
    path.unlink()
    path.mkdir()


def unblock(path: Path) -> None:
    path.rmdir()


async def holds(path: Path, expected: int) -> None:
    await soon(lambda: revision(path) == expected, f"revision {expected} in the file")


async def counts(made: OverlaySyncer, writes: int) -> None:
    await soon(lambda: made.metrics.writes.value("success") == writes, f"{writes} writes counted")


@pytest.fixture
def output(tmp_path: Path) -> Path:
    return tmp_path / "overlay" / "grid-config.json"


async def test_configmap_changes_reach_the_file(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)) as made:
        await holds(output, 42)
        await put(kube, numbered(43))
        await holds(output, 43)
        await counts(made, 2)


async def test_a_bad_document_leaves_the_file_and_is_counted(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)) as made:
        await holds(output, 42)
        await put(kube, "{")
        await soon(lambda: made.state.problem == "malformed_json", "the problem is said")
        assert revision(output) == 42
        await put(kube, numbered(44))
        await holds(output, 44)
    assert made.metrics.rejections.value("malformed_json") == 1
    assert list(metrics.not_ready(made.state, made.write_error)) == []


async def test_a_file_somebody_changed_is_put_back_without_any_event(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output, recheck_s=0.01)) as made:
        await holds(output, 42)
        await counts(made, 1)
        spoil(output, b'{"revision": 7}')
        await holds(output, 42)
        await counts(made, 2)
        spoil(output, None)
        await holds(output, 42)
        await counts(made, 3)
    assert made.metrics.events.value(SyncOutcome.RESTORED) == 2


async def test_a_deleted_configmap_leaves_the_file_until_it_is_back(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)) as made:
        await holds(output, 42)
        await kube.delete(CONFIG_MAP, NAME, NAMESPACE)
        await soon(lambda: made.state.problem == "deleted", "its deletion is said")
        assert revision(output) == 42
        await put(kube, numbered(43))
        await holds(output, 43)


async def test_a_deletion_missed_while_away_is_noticed(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)) as made:
        await holds(output, 42)
        await kube.delete(CONFIG_MAP, NAME, NAMESPACE)
        kube.compact()
        await kube.end_streams()
        await soon(lambda: made.state.problem == "deleted", "its deletion is said")
        await put(kube, numbered(43))
        await holds(output, 43)


async def test_error_bursts_lose_no_updates(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)) as made:
        await holds(output, 42)
        kube.faults += [
            KubeError(429, "TooManyRequests", 0.0),
            KubeError(500, "InternalError"),
            KubeError(0, "ClientError"),
        ]
        kube.faults += [KubeError(410, "Expired"), KubeError(503, "ServiceUnavailable")]
        await kube.end_streams()
        await soon(lambda: not kube.faults, "every fault was met")
        await put(kube, numbered(43))
        await holds(output, 43)
        await counts(made, 2)
    assert made.metrics.reconnects.value("fault") == 4
    assert made.metrics.reconnects.value("gone") == 1


async def test_a_restart_rewrites_nothing(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output)):
        await holds(output, 42)
    before = inode(output)
    again = syncer(kube, output)
    again.load_existing()
    assert (await again.sync_once()).outcome is SyncOutcome.UNCHANGED
    assert inode(output) == before


async def test_an_unwritten_overlay_is_not_reported_as_synced(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    made = syncer(kube, output)
    await made.sync_once()
    block(output)
    await put(kube, numbered(43))
    await made.sync_once()
    assert made.state.overlay is not None
    assert made.state.overlay.revision == 42
    assert list(metrics.not_ready(made.state, made.write_error)) == ["the last write failed: Is a directory"]


async def test_a_failed_write_is_retried_without_an_event(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output, recheck_s=0.01)) as made:
        await holds(output, 42)
        block(output)
        await put(kube, numbered(43))
        await soon(lambda: made.metrics.writes.value("failure") > 1, "it fails")
        unblock(output)
        await holds(output, 43)
        await soon(lambda: not made.write_error, "it is well again")


def slowed(call, seconds):
    def slow(*arguments):
        time.sleep(seconds)
        return call(*arguments)

    return slow


@pytest.mark.slow
async def test_repairing_the_file_never_undoes_a_newer_overlay(output: Path, monkeypatch) -> None:
    """On this slow disk, a check finds the file missing while the next overlay is being written."""
    monkeypatch.setattr(file, "read", slowed(file.read, 0.01))
    monkeypatch.setattr(file, "replace", slowed(file.replace, 0.03))
    kube = FakeKube()
    await put(kube, numbered(42))
    async with running(syncer(kube, output, recheck_s=0)) as made:
        await holds(output, 42)
        for number in range(43, 48):
            spoil(output, None)
            await put(kube, numbered(number))
            await holds(output, number)
            await asyncio.sleep(0.1)  # time for a stale repair, which must not come
            assert (revision(output), made.state.overlay.revision) == (number, number)


async def test_status_and_metrics_say_what_is_in_the_file(output: Path) -> None:
    kube = FakeKube()
    await put(kube, numbered(42))
    made = syncer(kube, output)
    assert list(metrics.not_ready(made.state, "")) == ["no valid overlay has been written"]
    assert metrics.status(made.state, GENERATED_AT_S)["revision"] is None
    await made.sync_once()
    said = metrics.status(made.state, GENERATED_AT_S + 2)
    assert (said["revision"], said["candidates"], said["update_age_s"], said["problem"]) == (
        "42",
        1,
        2.0,
        None,
    )
    exposition = made.metrics.metrics.scrape().decode()
    assert "grid_overlay_sync_revision 42.0" in exposition
    assert 'grid_overlay_sync_events_total{outcome="accepted"} 1.0' in exposition


async def test_a_configmap_older_than_the_watch_cache_causes_no_410(tmp_path: Path) -> None:
    kube, output = FakeKube(), tmp_path / KEY
    await put(kube, numbered(1))
    await kube.apply(CONFIG_MAP, {"metadata": {"name": "another", "namespace": NAMESPACE}})
    kube.compact()
    async with running(syncer(kube, output)) as made:
        await soon(lambda: ("watch", "ConfigMap", NAME) in kube.calls, "a watch")
        await put(kube, numbered(2))
        await holds(output, 2)
        assert made.metrics.reconnects.value("gone") == 0


async def test_a_future_overlay_is_written_once_the_clock_catches_up(tmp_path: Path) -> None:
    kube, output = FakeKube(), tmp_path / KEY
    await put(kube, numbered(1))
    made = syncer(kube, output, recheck_s=0.01)
    made.now = lambda: GENERATED_AT_S - 100
    async with running(made):
        await soon(lambda: made.state.problem == "clock_skew", "the rejection")
        assert revision(output) is None
        made.now = lambda: GENERATED_AT_S
        await holds(output, 1)
