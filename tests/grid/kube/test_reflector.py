"""The reflector stays in sync through closed watches, 410s, error bursts and reordered events."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest

from grid.kube.api import CONFIG_MAP, GRID_SITE, KubeError
from grid.kube.reflector import Reflector
from tests.grid.kit.fake_kube import FakeKube
from tests.kit.eventually import soon

SYSTEM = "grid-system"


async def put(kube: FakeKube, name: str, value: str = "1") -> dict[str, Any]:
    return await kube.apply(
        CONFIG_MAP, {"metadata": {"name": name, "namespace": SYSTEM}, "data": {"k": value}}
    )


@contextlib.asynccontextmanager
async def mirrored(kube: FakeKube) -> AsyncIterator[Reflector]:
    reflector = Reflector(kube, CONFIG_MAP, lambda: None, lambda: 0.0, namespace=SYSTEM)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        await soon(lambda: reflector.synced, "a first list")
        try:
            yield reflector
        finally:
            task.cancel()


def held(reflector: Reflector) -> dict[str, str]:
    return {name: document["data"]["k"] for (_, name), document in reflector.objects.items()}


async def test_the_cache_holds_listed_and_watched_objects() -> None:
    kube = FakeKube()
    await put(kube, "a")
    async with mirrored(kube) as reflector:
        assert held(reflector) == {"a": "1"}
        await put(kube, "b")
        await put(kube, "a", "2")
        await soon(lambda: held(reflector) == {"a": "2", "b": "1"}, "both changes")
        await kube.delete(CONFIG_MAP, "a", SYSTEM)
        await soon(lambda: held(reflector) == {"b": "1"}, "the deletion")


async def test_a_stream_that_times_out_is_resumed_and_nothing_is_missed(monkeypatch) -> None:
    monkeypatch.setattr("grid.kube.reflector.WATCH_S", 0)
    kube = FakeKube()
    await put(kube, "a")
    async with mirrored(kube) as reflector:
        for number in range(5):
            await kube.end_streams()
            await put(kube, "a", str(number))
        await soon(lambda: held(reflector) == {"a": "4"}, "the last value")
    assert [verb for verb, _, _ in kube.calls].count("list") == 1


async def test_a_version_too_old_is_listed_again(monkeypatch) -> None:
    monkeypatch.setattr("grid.kube.reflector.WATCH_S", 0)
    kube = FakeKube()
    await put(kube, "a")
    await put(kube, "gone")
    async with mirrored(kube) as reflector:
        kube.faults += [KubeError(410, "Expired")]
        await kube.end_streams()
        await soon(lambda: not kube.faults, "the watch was refused")
        await kube.delete(CONFIG_MAP, "gone", SYSTEM)
        await soon(lambda: held(reflector) == {"a": "1"}, "what was deleted is gone")
    assert [verb for verb, _, _ in kube.calls].count("list") == 2


async def test_repeated_410s_are_retried_with_backoff() -> None:
    kube, draws = FakeKube(compacted=10**9), list[float]()

    def random() -> float:
        draws.append(0.0)
        return 0.0

    reflector = Reflector(kube, CONFIG_MAP, lambda: None, random, namespace=SYSTEM)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        await soon(lambda: len(draws) > 2 or watches(kube) > 10, "it waits")
        task.cancel()
    assert len(draws) > 2


async def test_a_kind_that_is_not_there_yet_says_what_to_do() -> None:
    kube, paused = FakeKube(faults=[KubeError(404, "Not Found")]), asyncio.Event()

    def random() -> float:
        paused.set()
        return 1.0

    reflector = Reflector(kube, GRID_SITE, lambda: None, random)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        await paused.wait()
        assert "apply its CustomResourceDefinition first" in reflector.last_error
        task.cancel()


async def test_the_reflector_recovers_from_error_bursts() -> None:
    kube = FakeKube()
    kube.faults += [
        KubeError(500, "InternalError"),
        KubeError(429, "TooManyRequests"),
        KubeError(0, "ClientError"),
    ]
    await_put = put(kube, "a")
    with contextlib.suppress(KubeError):
        await await_put
    kube.faults += [KubeError(503, "ServiceUnavailable")]
    async with mirrored(kube) as reflector:
        await put(kube, "a")
        await soon(lambda: held(reflector) == {"a": "1"}, "it holds in the end")


@pytest.mark.parametrize(
    ("short_s", "waits"),
    [
        pytest.param(0.0, False, id="one whose time is over is asked for again at once"),
        pytest.param(3600.0, True, id="one that ends at once is left alone for a while"),
    ],
)
async def test_the_retry_delay_depends_on_how_the_watch_ended(
    monkeypatch: pytest.MonkeyPatch, short_s: float, *, waits: bool
) -> None:
    monkeypatch.setattr("grid.kube.reflector.SHORT_STREAM_S", short_s)
    kube, draws = FakeKube(), list[float]()

    def random() -> float:
        draws.append(0.0)
        return 0.0

    reflector = Reflector(kube, CONFIG_MAP, lambda: None, random, namespace=SYSTEM)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        for times in range(1, 4):
            await soon(lambda times=times: watches(kube) >= times, "it watches")  # type: ignore[misc]
            await kube.end_streams()
        await soon(lambda: watches(kube) >= 4, "it watches again")
        task.cancel()
    assert bool(draws) is waits


async def test_the_reflector_is_disconnected_during_backoff_after_a_short_watch() -> None:
    kube, said = FakeKube(), list[str]()

    def random() -> float:
        said.append(reflector.last_error)
        return 0.0

    reflector = Reflector(kube, CONFIG_MAP, lambda: None, random, namespace=SYSTEM)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        await soon(lambda: watches(kube) == 1, "it watches")
        await kube.end_streams()
        await soon(lambda: watches(kube) == 2, "it watches again")
        assert (said, reflector.last_error) == (["the server closes the watch immediately"], "")
        task.cancel()


def watches(kube: FakeKube) -> int:
    return [verb for verb, _, _ in kube.calls].count("watch")


async def test_the_cause_of_a_disconnection_is_exposed() -> None:
    kube = FakeKube()
    kube.closed.add(SYSTEM)
    reflector = Reflector(kube, CONFIG_MAP, lambda: None, lambda: 0.0, namespace=SYSTEM)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(reflector.run())
        await soon(lambda: reflector.forbidden, "it is not let in")
        assert (reflector.last_error, reflector.synced) == ("Forbidden", False)
        kube.closed.clear()
        await soon(lambda: reflector.synced, "it is let in")
        assert (reflector.last_error, reflector.forbidden) == ("", False)
        task.cancel()


async def test_a_write_response_updates_the_cache_immediately() -> None:
    kube = FakeKube()
    reflector = Reflector(kube, CONFIG_MAP, lambda: None, lambda: 0.0, namespace=SYSTEM)
    old = await put(kube, "a", "1")
    new = await put(kube, "a", "2")
    reflector.record_write(new)
    reflector.record_write(old)
    assert held(reflector) == {"a": "2"}
    before = reflector.count
    reflector.record_delete(SYSTEM, "a")
    reflector.record_delete(SYSTEM, "a")
    assert (held(reflector), reflector.count) == ({}, before + 1)


async def test_a_recreated_object_is_treated_as_new() -> None:
    kube = FakeKube()
    reflector = Reflector(kube, CONFIG_MAP, lambda: None, lambda: 0.0, namespace=SYSTEM)
    first = await put(kube, "a", "1")
    reflector.record_write({**first, "metadata": {**first["metadata"], "resourceVersion": "999"}})
    reflector.record_write(
        {
            **first,
            "metadata": {**first["metadata"], "uid": "another", "resourceVersion": "5"},
            "data": {"k": "x"},
        }
    )
    assert held(reflector) == {"a": "x"}


async def test_non_numeric_versions_are_only_compared_for_equality() -> None:
    reflector = Reflector(FakeKube(), CONFIG_MAP, lambda: None, lambda: 0.0)
    for version in ("a", "b"):
        reflector.record_write(
            {"metadata": {"name": "n", "resourceVersion": version}, "data": {"k": version}}
        )
    assert held(reflector) == {"n": "b"}


@pytest.mark.parametrize(
    "faults",
    [pytest.param([KubeError(504, "Timeout")], id="refused"), pytest.param([], id="accepted in silence")],
)
async def test_a_watch_from_before_an_etcd_restore_is_replaced_by_a_list(faults) -> None:
    kube, restored = FakeKube(), FakeKube()
    await put(restored, "a")
    await put(kube, "a")
    async with mirrored(kube) as reflector:
        reflector.record_write(await put(kube, "a", "2"))
        restored.faults += faults
        reflector.kube = restored
        await kube.end_streams()
        await soon(lambda: held(reflector) == {"a": "1"}, "the restored object")
