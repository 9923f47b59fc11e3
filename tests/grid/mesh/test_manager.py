"""Starting, rekeying and stopping SWIM nodes from GridNetworks and Secrets."""

import asyncio
import base64
import contextlib
import os
import random
import socket
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from grid.crd.network import GridNetwork, read_network
from grid.kube.api import CONFIG_MAP, SECRET, SERVICE, KubeError
from grid.mesh.gossip import LocalSiteInfo
from grid.mesh.manager import ISOLATED_S, MeshManager
from grid.mesh.model import Membership, SiteMetadata
from grid.mesh.settings import MeshSettings
from grid.mesh.udp import MAX_NETWORKS
from grid.seal.aead import DropReason
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.observed_states import capacity
from tests.grid.kit.resources import network
from tests.kit.eventually import soon
from tests.kit.ports import free_port

SYSTEM, NAME = "grid-system", "grid-swim-key"
ONE, OTHER, THIRD = b"1" * 32, b"2" * 32, b"3" * 32
FASTER = 20
"""By how much these operators' wall clock runs ahead: Secrets are looked at twice a second."""


def clock() -> float:
    return time.time() * FASTER


async def seal(kube: FakeKube, key: bytes, previous: bytes = b"", name: str = NAME) -> None:
    data = {"key": base64.b64encode(key).decode()}
    if previous:
        data["previous"] = base64.b64encode(previous).decode()
    metadata = {"name": name, "namespace": SYSTEM}
    with contextlib.suppress(KubeError):
        await kube.delete(SECRET, name, SYSTEM)
    await kube.create(SECRET, {"metadata": metadata, "data": data})


def wanted(*seeds: str, name: str = "production", secret: str = NAME, **spec: Any) -> GridNetwork:
    swim = {"probeInterval": "100ms", "suspicionTimeout": "1s"}
    ref = {"swimKeyRef": {"namespace": SYSTEM, "name": secret}}
    return read_network(network(name, **{"seeds": list(seeds), "swim": swim, "tls": ref, **spec}))


@dataclass
class Site:
    """One operator's mesh. woken: the number of change notifications."""

    name: str
    kube: FakeKube
    mesh: MeshManager
    group: asyncio.TaskGroup
    woken: list[float] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.mesh.settings.port}"

    def sync(self, *networks: GridNetwork, unread: frozenset[str] = frozenset()) -> None:
        self.mesh.sync(self.group, networks, unread)

    def reason(self, name: str = "production") -> str:
        standing = self.mesh.statuses().get(name)
        return standing.reason if standing else ""

    def sees(self, site: str, name: str = "production") -> Membership | None:
        member = self.mesh.members().get((name, site))
        return member.state if member else None


@contextlib.asynccontextmanager
async def site(
    name: str, key: bytes = ONE, port: int = 0, kube: FakeKube | None = None
) -> AsyncIterator[Site]:
    if kube is None:
        kube = FakeKube()
        await seal(kube, key)
    woken: list[float] = []
    mesh = MeshManager(
        kube,
        MeshSettings("127.0.0.1", port or free_port()),
        name,
        SYSTEM,
        wake=lambda: woken.append(1),
        now=clock,
        chance=random.Random(),
        nonce=lambda: os.urandom(12),
    )
    async with asyncio.TaskGroup() as group:
        yield Site(name, kube, mesh, group, woken)
        mesh.stop()


@contextlib.asynccontextmanager
async def pair() -> AsyncIterator[tuple[Site, Site]]:
    """Two sites of one network that know each other."""
    async with site("east") as east, site("west") as west:
        for one in (east, west):
            one.sync(wanted(east.address, west.address))
        await soon(lambda: east.sees("west") is west.sees("east") is Membership.ALIVE, "both know each other")
        yield east, west


PLACE = LocalSiteInfo(SiteMetadata("provider", "eu-west"), "10.0.0.2:8443")


async def test_published_capacity_reaches_the_peer() -> None:
    async with pair() as (east, west):
        await soon(lambda: east.mesh.has_synced() and west.mesh.has_synced(), "both have met")
        woken = len(east.woken)
        west.mesh.publish((capacity("west", "sim-a"), capacity("west", "sim-b", network="other")), PLACE)
        await soon(lambda: len(east.mesh.capacities()) == 1, "it is heard")
        (found,) = east.mesh.capacities()
        assert (found.network, found.site, found.provider) == ("production", "west", "sim-a")
        assert east.mesh.capacities() is east.mesh.capacities()
        await soon(lambda: east.mesh.members()["production", "west"].address != "", "and its address")
        assert east.mesh.members()["production", "west"].facts.region == "eu-west"
        assert len(east.woken) > woken
        assert west.mesh.capacities() == (), "its own come from elsewhere"


async def test_a_reelected_leader_starts_with_no_peer_contact() -> None:
    """Otherwise peers that have not reported yet would be dropped from every overlay."""
    async with pair() as (east, west):
        await soon(west.mesh.has_synced, "it has met the other")
        west.mesh.stop()
        await soon(lambda: west.mesh.opened is None, "it is closed")
        assert west.mesh.members() == {}
        assert not west.mesh.has_synced()

        def is_open() -> bool:
            west.sync(wanted(east.address, west.address))
            return west.mesh.opened is not None

        await soon(is_open, "it is open again")
        await soon(west.mesh.has_synced, "it has met the other again")
        assert west.sees("east") is Membership.ALIVE


@pytest.mark.slow
async def test_unresponsive_seeds_are_reported_until_the_keys_match() -> None:
    async with site("east", ONE) as east, site("west", OTHER) as west:
        for one in (east, west):
            one.sync(wanted(east.address, west.address))
        await soon(lambda: west.reason() == "NobodyAnswers", "it hears nobody")
        assert not west.mesh.statuses()["production"].running
        await seal(west.kube, ONE)
        await soon(lambda: west.reason() == "Running", "it is a member")
        await seal(west.kube, THIRD)
        await soon(lambda: west.reason() == "NobodyAnswers", "it is none any more")
        await seal(west.kube, ONE)
        await soon(lambda: east.reason() == west.reason() == "Running", "both are again")


@pytest.mark.slow
async def test_a_site_without_seeds_reports_no_missing_peers() -> None:
    async with site("east") as east:
        east.sync(wanted(east.address))
        await soon(lambda: east.reason() == "Running", "it runs")
        until = clock() + 2 * ISOLATED_S
        await soon(lambda: clock() > until, "time has passed")
        assert east.reason() == "Running"
        assert east.mesh.statuses()["production"].knows_nobody
        east.sync(wanted(east.address, f"127.0.0.1:{free_port()}"))
        await soon(lambda: east.reason() == "NobodyAnswers", "a seed that was added later is missed")


async def test_a_deleted_network_is_left_and_an_unreadable_one_is_kept() -> None:
    async with pair() as (east, west):
        west.sync(unread=frozenset({"production"}))
        before = west.mesh.opened.counts["received"] if west.mesh.opened else 0
        await soon(
            lambda: west.mesh.opened is not None and west.mesh.opened.counts["received"] > before + 5,
            "it goes on",
        )
        assert east.sees("west") is Membership.ALIVE
        west.sync()
        await soon(lambda: east.sees("west") is Membership.LEFT, "it said goodbye")
        assert west.mesh.statuses() == {}


async def test_leader_handover_sends_no_leave_and_the_successor_resumes() -> None:
    async with pair() as (east, west):
        seen: set[Membership | None] = set()
        west.mesh.publish((capacity("west", "sim-a"),), PLACE)
        await soon(lambda: len(east.mesh.capacities()) == 1, "it is heard")
        port = west.mesh.settings.port
        first = west.mesh.opened.hosted["production"].node.view.me if west.mesh.opened else None
        west.mesh.stop()
        await soon(lambda: west.mesh.opened is None, "it is closed")
        async with site("west", port=port, kube=west.kube) as after:
            after.sync(wanted())
            await soon(lambda: after.sees("east") is Membership.ALIVE, "it is back, by its memory alone")
            seen.add(east.sees("west"))
            second = after.mesh.opened.hosted["production"].node.view.me if after.mesh.opened else None
            assert first is not None
            assert second is not None
            assert second.incarnation > first.incarnation
            assert after.mesh.has_synced()
            await soon(lambda: east.sees("west") is Membership.ALIVE, "and is one of two")

            def is_gone() -> bool:
                """Republish the local state on each poll, as the reconcile loop does."""
                after.mesh.publish((), PLACE)
                return east.mesh.capacities() == ()

            await soon(is_gone, "what it has no more is gone")
        assert Membership.LEFT not in seen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "reason"),
    [
        pytest.param(b"short", "SwimKeyMalformed", id="malformed"),
        pytest.param(None, "SwimKeyUnreadable", id="not there"),
    ],
)
async def test_gossip_is_disabled_without_a_valid_key(key: bytes | None, reason: str) -> None:
    async with site("east") as east, site("west") as west:
        east.sync(wanted())
        if key is None:
            await east.kube.delete(SECRET, NAME, SYSTEM)
        else:
            await seal(east.kube, key)
        west.sync(wanted(east.address))
        await soon(lambda: east.reason() == reason, "it is said why not")
        assert not east.mesh.statuses()["production"].running
        assert east.mesh.opened is not None
        await soon(
            lambda: west.mesh.opened is not None and west.mesh.opened.counts["sent"] > 3, "it is called"
        )
        assert east.mesh.opened.counts["sent"] == 0
        assert east.mesh.has_synced(), "nobody waits for what will not come"
        await seal(east.kube, ONE)
        await soon(lambda: west.sees("east") is Membership.ALIVE, "once the key is good, it joins")
        assert east.reason() == "Running"


async def test_an_invalid_seed_is_reported_and_the_others_are_contacted() -> None:
    async with site("east") as east, site("west") as west:
        east.sync(wanted())
        west.sync(wanted("nowhere", east.address, "host:port"))
        await soon(lambda: east.sees("west") is Membership.ALIVE, "the good one is called")
        assert west.reason() == "SeedsUnusable"
        assert west.mesh.statuses()["production"].message == "seeds must be host:port: nowhere, host:port"


async def test_seeds_without_a_key_are_no_mesh() -> None:
    async with site("east") as east, site("west") as west:
        east.sync(wanted("127.0.0.1:1", tls={}), wanted(name="other"))
        await soon(lambda: east.reason() == "SwimKeyMissing", "it is said")
        await soon(lambda: east.reason("other") == "Running", "the other network starts")
        west.sync(wanted(tls={}))
        assert west.mesh.has_synced()
        assert west.mesh.opened is None


def keys_of(one: Site) -> tuple[bytes, ...]:
    return one.mesh._sessions["production"].keys


def counted(one: Site, event: str) -> int:
    assert one.mesh.opened is not None
    return one.mesh.opened.counts[event]


async def traffic(one: Site) -> None:
    before = counted(one, "received")
    await soon(lambda: counted(one, "received") > before + 3, "traffic goes on")


@pytest.mark.slow
async def test_keys_rotate_under_traffic_and_nobody_is_suspected() -> None:
    async with pair() as both:
        refused_at_start = [counted(one, DropReason.NOT_AUTHENTIC) for one in both]
        for key, previous in ((ONE, OTHER), (OTHER, ONE), (OTHER, b"")):
            for one in both:
                await seal(one.kube, key, previous)
            keys = tuple(k for k in (key, previous) if k)
            await soon(lambda keys=keys: all(keys_of(o) == keys for o in both), "it is read")  # type: ignore[misc]
            await asyncio.gather(*map(traffic, both))
            assert [one.sees(other.name) for one, other in (both, both[::-1])] == [Membership.ALIVE] * 2
        assert [counted(one, DropReason.NOT_AUTHENTIC) for one in both] == refused_at_start
        for one in both:
            assert one.mesh.opened is not None
            assert one.mesh.opened.hosted["production"].node.view.counts["suspicions"] == 0


@pytest.mark.slow
async def test_an_invalid_key_update_keeps_the_previous_key() -> None:
    async with pair() as (east, west):
        await seal(east.kube, b"bad")
        await soon(lambda: east.reason() == "SwimKeyMalformed", "it is said")
        assert east.mesh.statuses()["production"].running
        assert east.sees("west") is west.sees("east") is Membership.ALIVE


async def test_networks_of_one_socket_have_keys_and_members_of_their_own() -> None:
    async with site("east") as east, site("west") as west:
        for one in (east, west):
            await seal(one.kube, OTHER, name="other-key")
            one.sync(wanted(east.address), wanted(east.address, name="second", secret="other-key"))
        await soon(
            lambda: all(east.sees("west", name) for name in ("production", "second")), "both networks join"
        )
        west.mesh.publish((capacity("west", "sim-a"), capacity("west", "sim-b", network="second")), PLACE)
        await soon(lambda: len(east.mesh.capacities()) == 2, "each hears its own")
        assert {(c.network, c.provider) for c in east.mesh.capacities()} == {
            ("production", "sim-a"),
            ("second", "sim-b"),
        }
        west.sync(wanted(east.address))
        await soon(lambda: east.sees("west", "second") is Membership.LEFT, "one is left")
        assert east.sees("west") is Membership.ALIVE


async def test_two_networks_in_one_grid_with_one_key_are_refused_by_name() -> None:
    async with site("east") as east:
        east.sync(wanted(gridId="one"), wanted(name="second", gridId="one"))
        await soon(lambda: east.reason("second") == "GridIdTaken", "it is said")
        assert east.reason() == "Running"


async def test_networks_are_bounded() -> None:
    async with site("east") as east:
        east.sync(*(wanted(name=f"network-{number:02}") for number in range(MAX_NETWORKS + 1)))
        last = f"network-{MAX_NETWORKS}"
        await soon(lambda: east.reason(last) == "TooManyNetworks", "the last is refused")
        assert east.mesh.opened is not None
        assert len(east.mesh.opened.hosted) == MAX_NETWORKS


async def test_a_port_conflict_is_reported_and_retried() -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        async with site("east", port=port) as east:
            east.sync(wanted())
            await soon(lambda: east.reason() == "BindFailed", "it is said")
            assert str(port) in east.mesh.statuses()["production"].message


@pytest.mark.slow
async def test_a_port_that_becomes_free_is_taken() -> None:
    port = free_port()
    async with site("east", port=port) as east:
        with socket.create_server(("127.0.0.1", port)):
            east.sync(wanted())
            await soon(lambda: east.reason() == "BindFailed", "it is said")

        def again() -> bool:
            east.sync(wanted())
            return east.reason() == "Running"

        await soon(again, "it runs")


@pytest.mark.slow
async def test_tuning_seed_and_grid_changes_are_applied() -> None:
    async with site("east") as east, site("west") as west:
        east.sync(wanted())
        west.sync(wanted())
        await soon(lambda: east.reason() == west.reason() == "Running", "both run alone")
        west.sync(wanted(east.address, swim={"probeInterval": "200ms", "suspicionTimeout": "2s"}))
        await soon(lambda: east.sees("west") is Membership.ALIVE, "a new seed is called")
        assert west.mesh.opened is not None
        assert west.mesh.opened.hosted["production"].node.view.tuning.probe_interval_s == 0.2
        west.sync(wanted(east.address, gridId="another"))
        await soon(lambda: east.sees("west") is Membership.DEAD, "it is of another grid now")
        assert west.sees("east") is None


def taken_by(one: Site) -> str:
    standing = one.mesh.statuses().get("production")
    return standing.taken_by if standing else ""


async def test_a_duplicate_site_name_is_reported() -> None:
    async with pair() as (east, west), site("west") as twin:
        twin.sync(wanted(east.address))
        await soon(lambda: taken_by(west) == twin.address or taken_by(twin) == west.address, "one is told")


@pytest.mark.slow
async def test_a_checkpoint_is_saved_for_the_next_run() -> None:
    async with pair() as (east, west):
        await soon(
            lambda: west.address in str(east.kube.shown(CONFIG_MAP, "grid-mesh-production", SYSTEM)),
            "its peer is kept",
        )


async def test_an_unresponsive_api_does_not_block_running_nodes() -> None:
    async with pair() as (east, west):
        east.kube.faults = [KubeError(0, "no answer")] * 200
        west.mesh.publish((capacity("west", "sim-a"),), PLACE)
        await soon(lambda: len(east.mesh.capacities()) == 1, "it is heard")
        assert east.reason() == "Running"


async def test_seeds_without_a_key_are_reported_when_no_network_has_a_key() -> None:
    async with site("east") as east:
        east.sync(wanted(east.address, tls={}))
        assert east.reason() == "SwimKeyMissing"


async def test_a_seed_name_is_tried_at_all_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    async def headless(host, port, **_):
        return [(socket.AF_INET, socket.SOCK_DGRAM, 0, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", headless)
    async with site("east") as east, site("west") as west:
        with socket.socket(type=socket.SOCK_DGRAM) as silent:
            silent.bind(("127.0.0.2", east.mesh.settings.port))
            east.sync(wanted())
            west.sync(wanted(f"seeds.test:{east.mesh.settings.port}"))
            await soon(lambda: west.sees("east") is Membership.ALIVE, "a join at the second address")


@pytest.mark.slow
async def test_the_advertised_address_follows_the_load_balancer() -> None:
    async with site("east") as east:
        east.mesh.settings = replace(east.mesh.settings, service="grid-swim")
        east.sync(wanted())
        await soon(lambda: east.reason() == "AwaitingAddress", "it waits for the Service")
        for ip in ("127.0.0.2", "127.0.0.3"):
            service = {
                "metadata": {"name": "grid-swim", "namespace": SYSTEM},
                "spec": {"ports": [{"port": 7946}]},
            }
            await east.kube.apply(SERVICE, service)
            await east.kube.apply(
                SERVICE, {**service, "status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}, "status"
            )

            def is_advertised(address: str = f"{ip}:7946") -> bool:
                east.sync(wanted())
                return [each["address"] for each in east.mesh.describe()] == [address]

            await soon(is_advertised, f"it advertises {ip}")
