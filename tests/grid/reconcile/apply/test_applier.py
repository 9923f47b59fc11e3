"""Concurrency, per-object order and the time limit of writes."""

import asyncio
from dataclasses import dataclass, field
from typing import Any, cast

import pytest

from grid.kube.api import GRID_SITE, Document, KubeError, ResourceKind
from grid.reconcile.actions import Action, Emit, WriteOverlay, WriteStatus
from grid.reconcile.apply.applier import ActionApplier
from grid.reconcile.observe.observer import Observer
from tests.grid.kit.fake_kube import FakeKube
from tests.kit.eventually import soon


@dataclass
class SlowKube(FakeKube):
    """An API whose applies block until released. broken: names to reject. at_once: peak concurrency."""

    let: asyncio.Event = field(default_factory=asyncio.Event)
    broken: frozenset[str] = frozenset()
    waiting: int = 0
    at_once: int = 0

    async def apply(self, kind: ResourceKind, document: Document, subresource: str = "") -> Document:
        self.waiting += 1
        self.at_once = max(self.at_once, self.waiting)
        await self.let.wait()
        self.waiting -= 1
        if document["metadata"]["name"] in self.broken:
            raise KubeError(500, "InternalError")
        return await super().apply(kind, document, subresource)


class Nobody:
    """An observer with no watch caches."""

    def reflector_for(self, kind: str, namespace: str = "") -> None:
        return None


async def sites(kube: FakeKube, *names: str) -> None:
    for name in names:
        await FakeKube.apply(kube, GRID_SITE, {"metadata": {"name": name}, "spec": {}})
    kube.calls.clear()


def applier(kube: FakeKube, **changes: Any) -> ActionApplier:
    observer = cast("Observer", Nobody())  # the applier only needs its watch caches
    return ActionApplier(kube, observer, "one", lambda: 0.0, lambda: 1.0, **changes)


def status(name: str) -> list[Action]:
    """Build the actions for a site phase change: a status update, then an Event."""
    return [WriteStatus("GridSite", name, {"phase": "Active"}), Emit("GridSite", name, name, "Moved", "")]


def done(kube: FakeKube, name: str) -> list[str]:
    return [
        verb
        for verb, kind, who in kube.calls
        if who == name or (kind == "Event" and who.startswith(f"{name}."))
    ]


async def test_objects_are_written_concurrently() -> None:
    kube = SlowKube()
    names = [f"s{number}" for number in range(20)]
    await sites(kube, *names)
    async with asyncio.TaskGroup() as group:
        acting = group.create_task(applier(kube).apply([action for name in names for action in status(name)]))
        await soon(lambda: kube.at_once == 3, "three wait together")
        kube.let.set()
    assert acting.result()
    assert kube.at_once == 3, "and no more than that"
    assert {name: done(kube, name) for name in names} == {name: ["apply status", "create"] for name in names}


async def test_a_failed_write_affects_only_its_object() -> None:
    kube = SlowKube(broken=frozenset({"b"}))
    kube.let.set()
    await sites(kube, "a", "b")
    failing = applier(kube)
    assert await failing.apply([*status("b"), *status("a")])
    assert (done(kube, "a"), done(kube, "b")) == (["apply status", "create"], [])
    kube.broken = frozenset()
    assert await failing.apply(status("b"))
    assert done(kube, "b") == [], "it is left alone for a while"


async def test_writes_not_started_by_the_deadline_are_skipped() -> None:
    kube = SlowKube()
    kube.let.set()
    await sites(kube, "a", "b")
    assert not await applier(kube, round_s=-1.0).apply([*status("a"), *status("b")])
    assert kube.calls == []


async def test_an_overlay_write_error_is_kept_until_a_write_succeeds() -> None:
    kube = SlowKube(broken=frozenset({"overlay"}))
    kube.let.set()
    writing = applier(kube)
    write = WriteOverlay("ns", "overlay", "n", "g", ("n", "uid"), 1, "sha256:00", "{}")
    await writing.apply([write])
    assert writing.write_errors == {("ns", "overlay"): "500 InternalError"}
    kube.broken = frozenset()
    writing.now = lambda: 60.0
    await writing.apply([write])
    assert writing.write_errors == {}


@pytest.mark.parametrize(
    ("status", "said"),
    [
        pytest.param(404, "404 X: there is no namespace", id="what lasts says why"),
        pytest.param(429, "429 X", id="what passes says the same each time"),
        pytest.param(500, "500 X", id="and so does a server's fault"),
    ],
)
async def test_the_reason_for_a_failed_overlay_write_is_reported(status: int, said: str) -> None:
    kube = FakeKube(faults=[KubeError(status, "X", message="there is no namespace")])
    writing = applier(kube)
    await writing.apply([WriteOverlay("ns", "overlay", "n", "g", ("n", "uid"), 1, "sha256:00", "{}")])
    assert writing.write_errors == {("ns", "overlay"): said}


@pytest.mark.parametrize("round_s", [-1.0, 5.0])
async def test_an_empty_action_list_succeeds(round_s: float) -> None:
    assert await applier(FakeKube(), round_s=round_s).apply([])
