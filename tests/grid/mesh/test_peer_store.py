"""Checkpoints survive restarts and concurrent writers."""

import pytest

from grid.kube.api import CONFIG_MAP, KubeError
from grid.mesh.peer_store import EVERY_S, RESERVED_REVISIONS, PeerStore, configmap_name
from grid.swim.messages import Lane
from grid.swim.node import EMPTY_CHECKPOINT, NodeCheckpoint
from tests.grid.kit.fake_kube import FakeKube

NOW = 1000.0


def store(kube: FakeKube) -> PeerStore:
    return PeerStore(kube, "grid-system", "grid-mesh-production", ("production", "uid"))


def memory(incarnation: int = 3, state: int = 7, *peers: str) -> NodeCheckpoint:
    return NodeCheckpoint(incarnation, {Lane.STATE: state}, peers or ("10.0.0.1:7946",))


def writes(kube: FakeKube) -> int:
    return sum(verb in {"create", "replace"} for verb, _, _ in kube.calls)


async def test_a_checkpoint_is_restored_with_unused_counters() -> None:
    kube = FakeKube()
    assert await store(kube).load() == EMPTY_CHECKPOINT
    first = store(kube)
    await first.load()
    await first.save(memory(), NOW)
    assert await store(kube).load() == memory(3, 7 + RESERVED_REVISIONS)
    document = kube.shown(CONFIG_MAP, "grid-mesh-production", "grid-system")
    assert document is not None
    assert document["metadata"]["ownerReferences"][0]["uid"] == "uid"
    assert "app.kubernetes.io/managed-by" not in document["metadata"]["labels"], "it is no overlay"


async def test_a_quiet_grid_writes_nothing_and_a_busy_one_seldom() -> None:
    kube = FakeKube()
    kept = store(kube)
    await kept.load()
    for second in range(100):
        await kept.save(memory(3, 7 + second), NOW + second)
    assert writes(kube) == 1
    for second in range(100):
        await kept.save(memory(3, 107, f"10.0.0.{second}:7946"), NOW + 100 + second)
    assert writes(kube) <= 2 + 100 / EVERY_S


async def test_counters_are_reserved_before_they_run_out() -> None:
    kube = FakeKube()
    kept = store(kube)
    await kept.load()
    for step in range(0, 10 * RESERVED_REVISIONS, 50):
        await kept.save(memory(3, step), NOW + step)
        assert (await store(kube).load()).revisions[Lane.STATE] > step


async def test_the_higher_counters_win_between_two_writers() -> None:
    kube = FakeKube()
    one, other = store(kube), store(kube)
    await one.load()
    await other.load()
    await one.save(memory(9, 5000), NOW)
    await other.save(memory(4, 7, "10.0.0.2:7946"), NOW)
    found = await store(kube).load()
    assert (found.incarnation, found.revisions[Lane.STATE]) == (9, 5000 + RESERVED_REVISIONS)
    assert found.peers == ("10.0.0.2:7946",)


async def test_an_invalid_checkpoint_is_ignored_and_overwritten() -> None:
    kube = FakeKube()
    metadata = {"name": "grid-mesh-production", "namespace": "grid-system"}
    await kube.create(CONFIG_MAP, {"metadata": metadata, "data": {"memory.json": "{"}})
    kept = store(kube)
    assert await kept.load() == EMPTY_CHECKPOINT
    await kept.save(memory(), NOW)
    assert (await store(kube).load()).incarnation == 3


async def test_a_fault_is_raised_and_tried_again() -> None:
    kube = FakeKube()
    kept = store(kube)
    await kept.load()
    kube.faults.append(KubeError(500, "InternalError"))
    with pytest.raises(KubeError):
        await kept.save(memory(), NOW)
    await kept.save(memory(), NOW + 1)
    assert (await store(kube).load()).incarnation == 3


def test_names_are_bounded_and_distinct() -> None:
    long = "n" * 200
    assert configmap_name("production") == "grid-mesh-production"
    assert len(configmap_name(long)) <= 63
    assert configmap_name(long) != configmap_name(long + "n")
