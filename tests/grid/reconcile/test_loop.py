"""The reconcile loop converges and goes idle despite API errors and invalid objects."""

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from grid.contract.names import LABEL_AUTO_DISCOVERED, LABEL_GATEWAY, LABEL_MANAGED_BY, LABEL_NETWORK
from grid.contract.parse import parse
from grid.kube.api import (
    CONFIG_MAP,
    EVENT,
    GRID_NETWORK,
    GRID_SITE,
    INFERENCE_PROVIDER,
    LEASE,
    KubeError,
    ResourceKind,
)
from grid.kube.leader_election import LeaderElector, LeaseTiming
from grid.reconcile.actions import Emit, WriteOverlay
from grid.reconcile.apply.manifests import configmap, event
from grid.reconcile.loop import ReconcileLoop
from grid.reconcile.observe.metrics_scraper import session
from grid.reconcile.operator import assemble
from grid.reconcile.settings import OperatorSettings
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.resources import gateway, network, provider, site
from tests.grid.reconcile.null_mesh import NullMesh
from tests.kit.eventually import soon

pytestmark = pytest.mark.slow

SYSTEM = "grid-system"
NAME = "grid-overlay-production-edge-us-east"


@dataclass
class Running:
    """A reconcile loop on a fake API, with leadership controlled by the test."""

    kube: FakeKube
    loop: ReconcileLoop
    elector: LeaderElector

    def stored(self) -> str | None:
        document = self.kube.shown(CONFIG_MAP, NAME, SYSTEM)
        return document["data"]["grid-config.json"] if document else None

    def clusters(self) -> list[str]:
        text = self.stored()
        return [c.cluster for c in parse(text.encode()).candidates] if text else []

    def status(self, kind: ResourceKind, name: str) -> dict[str, Any]:
        document = self.kube.shown(kind, name)
        found: dict[str, Any] = (document or {}).get("status", {})
        return found

    def condition(self, kind: str) -> str:
        conditions = self.status(GRID_NETWORK, "production").get("conditions", [])
        return next((each["message"] for each in conditions if each["type"] == kind), "")


async def put(kube: FakeKube, kind: ResourceKind, made: dict[str, Any]) -> None:
    metadata = {"name": made["metadata"]["name"], "labels": made["metadata"].get("labels", {})}
    await kube.apply(kind, {"metadata": metadata, "spec": made["spec"]})


@contextlib.asynccontextmanager
async def running(
    tmp_path: Path, kube: FakeKube | None = None, instance: str = "one"
) -> AsyncIterator[Running]:
    """An operator at `here`, whose identity cannot be checked: it has no certificate."""
    if kube is None:
        kube = FakeKube()
        await put(kube, GRID_NETWORK, network("production", gateway("edge-us-east")))
        await put(kube, GRID_SITE, site("edge-us-east", role="edge"))
        await put(kube, GRID_SITE, site("here"))
        await put(kube, INFERENCE_PROVIDER, provider("sim"))
    woken = asyncio.Event()
    settings = OperatorSettings("here", SYSTEM, instance, "127.0.0.1", 1, tmp_path, LeaseTiming(), 0.05)
    elector = LeaderElector(
        kube,
        SYSTEM,
        "grid-operator",
        instance,
        time.monotonic,
        time.time,
        LeaseTiming(30, 20, 0.01),
        woken.set,
    )
    async with session() as http, asyncio.TaskGroup() as group:
        loop = assemble(settings, kube, http, elector, woken, NullMesh())
        loop.tick_s = 0.05
        tasks = [group.create_task(elector.run()), group.create_task(loop.run())]
        try:
            yield Running(kube, loop, elector)
        finally:
            for task in tasks:
                task.cancel()


async def test_the_loop_converges_and_then_stops_writing(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.status(GRID_SITE, "here").get("phase") == "Connecting", "our own phase")
        await soon(lambda: operator.stored() is not None, "an overlay")
        await soon(
            lambda: operator.status(GRID_NETWORK, "production").get("phase") == "Initializing", "a phase"
        )
        writes = await quiet(operator)
        turned = operator.loop.reconciled_at
        await soon(lambda: operator.loop.reconciled_at > turned + 0.5, "more turns")
        assert writes_of(operator) == writes
        assert list(operator.loop.not_ready()) == []
        assert operator.clusters() == [], "no site is verified"


async def quiet(operator: Running) -> int:
    """Return the write count once it has been stable for ten iterations."""
    count, since = -1, 0.0
    while count != writes_of(operator) or operator.loop.reconciled_at < since + 0.5:
        if count != writes_of(operator):
            count, since = writes_of(operator), operator.loop.reconciled_at
        await asyncio.sleep(0.01)
    return count


def writes_of(operator: Running) -> int:
    return sum(
        kind != "Lease" and verb not in {"get", "list", "watch"} for verb, kind, _ in operator.kube.calls
    )


@pytest.mark.parametrize("status", [409, 410, 429, 500, 503, 0])
async def test_the_loop_converges_after_error_bursts(tmp_path: Path, status: int) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        operator.kube.faults += [KubeError(status, "Storm", 0.0)] * 12
        await operator.kube.end_streams()
        await soon(lambda: not operator.kube.faults, "the storm is over")
        await put(
            operator.kube, GRID_NETWORK, network("production", gateway("edge-us-east"), gateway("second"))
        )
        await soon(
            lambda: operator.kube.shown(CONFIG_MAP, "grid-overlay-production-second", SYSTEM) is not None,
            "the second gateway's overlay",
            60,
        )
        await put(operator.kube, GRID_NETWORK, network("production", gateway("second")))
        await soon(lambda: operator.stored() is None, "the first one's is gone", 60)


async def test_an_object_that_cannot_be_read_is_named_and_the_rest_goes_on(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        await put(operator.kube, GRID_SITE, site("broken", role="hub"))
        await soon(lambda: "GridSite broken: spec.role" in operator.condition("SpecHonoured"), "it is named")
        await operator.kube.delete(GRID_SITE, "broken")
        await soon(lambda: operator.condition("SpecHonoured") == "", "it is forgotten")


async def test_an_overlay_edited_or_deleted_is_restored(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        await quiet(operator)
        good = operator.stored()
        metadata = {"name": NAME, "namespace": SYSTEM}
        await operator.kube.apply(CONFIG_MAP, {"metadata": metadata, "data": {"grid-config.json": "x"}})
        await soon(lambda: operator.stored() == good, "it is as it was")
        await quiet(operator)
        await operator.kube.delete(CONFIG_MAP, NAME, SYSTEM)
        await soon(lambda: operator.stored() == good, "it is there again")
        await soon(lambda: operator.loop.metrics.restored.value() == 2, "both were counted")
        assert "OverlayRestored" in {each["reason"] for each in operator.kube.all(EVENT)}


async def test_an_immutable_overlay_is_recreated_on_change(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        await quiet(operator)
        good = operator.stored()
        metadata = {"name": NAME, "namespace": SYSTEM}
        await operator.kube.apply(CONFIG_MAP, {"metadata": metadata, "immutable": True})
        writes = await quiet(operator)
        assert operator.stored() == good, "it says what it should: it is let be"
        await put(
            operator.kube,
            GRID_NETWORK,
            network("production", gateway("edge-us-east", maxAge="7m")),
        )
        await soon(lambda: operator.stored() not in {None, good}, "the new one is there")
        assert writes_of(operator) > writes
        await soon(lambda: operator.loop.metrics.restored.value() == 1, "it was counted")


async def test_configmaps_of_others_are_left_alone(tmp_path: Path) -> None:
    """Covers foreign ConfigMaps that use the operator's name, and its own non-overlay ConfigMaps."""
    labels = {LABEL_MANAGED_BY: "grid-operator"}
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        for name, more in (
            ("grid-mesh-production", {LABEL_NETWORK: "production"}),
            ("grid-overlay-mine", {}),
            ("theirs", {LABEL_NETWORK: "production", LABEL_GATEWAY: "gone"}),
        ):
            metadata = {"name": name, "namespace": SYSTEM, "labels": {**labels, **more}}
            await operator.kube.apply(CONFIG_MAP, {"metadata": metadata, "data": {}})
        await put(operator.kube, GRID_NETWORK, network("production", gateway("second")))
        await soon(lambda: operator.stored() is None, "what is ours and left over is gone", 60)
        await quiet(operator)
        left = {document["metadata"]["name"] for document in operator.kube.all(CONFIG_MAP)}
        assert left == {
            "grid-mesh-production",
            "grid-overlay-mine",
            "theirs",
            "grid-overlay-production-second",
        }


async def test_deleting_a_network_deletes_discovered_sites_but_not_declared_ones(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await put(operator.kube, GRID_SITE, site("declared", gridNetworkRef="gone"))
        found = site("found", gridNetworkRef="gone", labels={LABEL_AUTO_DISCOVERED: "true"})
        await put(operator.kube, GRID_SITE, found)
        await soon(lambda: operator.kube.shown(GRID_SITE, "found") is None, "it goes")
        await quiet(operator)
        assert operator.kube.shown(GRID_SITE, "declared") is not None


async def test_a_forbidden_namespace_affects_only_its_own_gateways(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        operator.kube.closed.add("closed")
        there = gateway("other", namespace="closed")
        await put(operator.kube, GRID_NETWORK, network("production", gateway("edge-us-east"), there))
        await soon(lambda: "Forbidden" in operator.condition("GatewaysServed"), "it is said")
        assert operator.stored() is not None
        operator.kube.closed.clear()
        name = "grid-overlay-production-other"
        await soon(lambda: operator.kube.shown(CONFIG_MAP, name, "closed") is not None, "let in", 60)
        await soon(lambda: operator.condition("GatewaysServed") == "", "all are served")


async def test_the_operator_is_unready_while_disconnected_from_the_api(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        assert list(operator.loop.not_ready()) == []
        operator.kube.down = True
        await operator.kube.end_streams()
        await soon(lambda: len(list(operator.loop.not_ready())) == 3, "it says so of each kind")
        operator.kube.down = False
        await soon(lambda: list(operator.loop.not_ready()) == [], "it is ready again", 60)


async def test_a_follower_writes_nothing_and_is_ready(tmp_path: Path) -> None:
    async with running(tmp_path) as leader:
        await soon(lambda: leader.loop.last is not None, "it leads")
        async with running(tmp_path, leader.kube, "two") as follower:
            await soon(lambda: follower.loop.observer.resources_synced, "it reads")
            looks = leases(leader)
            await soon(lambda: leases(leader) > looks + 10, "both have looked at the lease")
            assert not follower.elector.is_leader
            assert follower.loop.last is None
            assert list(follower.loop.not_ready()) == []
            assert list(follower.loop.explain("production", "edge-us-east")) == []


def leases(operator: Running) -> int:
    return sum(kind == "Lease" for _, kind, _ in operator.kube.calls)


async def test_the_last_decision_can_be_explained(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: operator.stored() is not None, "an overlay")
        lines = list(operator.loop.explain("production", "edge-us-east"))
        phase = operator.loop.last and operator.loop.last.outcomes["production"][0].phase
        assert lines == [
            f"edge-us-east of production: revision 1, 0 candidates, {phase}",
            "inference_model shared-model",
            "  -  here by gateway-here: refused, site_not_active",
        ]
        _, other = operator.loop.explain("production", "edge-us-east", "other-model")
        assert other == "no provider offers other-model; models: shared-model"
        assert list(operator.loop.gateways()) == ["edge-us-east of production"]
        assert list(operator.loop.explain("production", "nobody")) == []
        said = json.loads(json.dumps(operator.loop.status()))["overlays"][0]
        assert (said["gateway"], said["revision"], said["candidates"]) == ("edge-us-east", "1", 0)
        assert (
            'grid_actions_total{outcome="done",verb="WriteOverlay"}'
            in operator.loop.metrics.metrics.scrape().decode()
        )


async def test_phase_changes_emit_events(tmp_path: Path) -> None:
    async with running(tmp_path) as operator:
        await soon(lambda: bool(operator.kube.all(EVENT)), "an event")
        await quiet(operator)
        said = {(e["regarding"]["name"], e["reason"]) for e in operator.kube.all(EVENT)}
    assert ("here", "TrustMaterialMissing") in said


def test_an_overlays_configmap_is_owned_and_labelled() -> None:
    made = configmap(WriteOverlay(SYSTEM, "n", "net" * 30, "gw", ("net", "uid-1"), 7, "sha256:00", "text"))
    assert made["data"] == {"grid-config.json": "text"}
    assert made["metadata"]["labels"][LABEL_MANAGED_BY] == "grid-operator"
    assert len(made["metadata"]["labels"][LABEL_NETWORK]) <= 63
    assert made["metadata"]["ownerReferences"][0]["uid"] == "uid-1"


def test_the_same_event_has_the_same_name() -> None:
    emit = Emit("GridSite", "a" * 300, "uid", "Left", "it left", warning=True)
    assert event(emit, "one", 1.2) == event(emit, "one", 1.9)
    assert event(emit, "one", 2.0)["metadata"]["name"] != event(emit, "one", 1.0)["metadata"]["name"]
    assert len(event(emit, "one", 1.0)["metadata"]["name"]) <= 63


class RecordingMesh(NullMesh):
    publishes = stops = rivals = 0

    def publish(self, capacities, own) -> None:
        self.publishes += 1

    def stop(self) -> None:
        self.stops += 1

    def name_conflict_updates(self) -> int:
        return self.rivals


@pytest.mark.parametrize("successor", ["none", "holds the Lease", "came and went", "gossips"])
async def test_a_leader_without_the_api_gossips_until_it_sees_a_successor(
    tmp_path: Path, successor: str
) -> None:
    async with running(tmp_path) as operator:
        kube, mesh = operator.kube, RecordingMesh()
        await soon(lambda: operator.stored() is not None, "an overlay")
        operator.loop.mesh = operator.loop.observer.mesh = mesh
        await kube.delete(CONFIG_MAP, NAME, SYSTEM)
        kube.down, operator.elector.clock = True, lambda: time.monotonic() + 100
        await soon(lambda: mesh.publishes >= 1, "a reconcile without the Lease")
        writes = writes_of(operator)
        await soon(lambda: mesh.publishes >= 4, "gossip continues")
        assert (operator.elector.is_leader, mesh.stops, writes_of(operator)) == (False, 0, writes)

        kube.down, mesh.rivals = successor == "gossips", int(successor == "gossips")
        if successor == "none":
            await soon(lambda: operator.stored() is not None, "writes resume")
            assert mesh.stops == 0
            return
        if not kube.down:
            lease = kube.shown(LEASE, "grid-operator", SYSTEM)
            lease["spec"]["holderIdentity"] = "two" if successor == "holds the Lease" else ""
            await kube.replace(LEASE, lease)
        await soon(lambda: mesh.stops > 0, "the old term ends")
