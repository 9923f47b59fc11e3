"""Measure SWIM bandwidth, join time and failure detection by cluster size, and CPU per node and merge.

Goals: a join reaches all members within 1.5 log2(n) + 3 rounds; failures are detected within the published
bound; bytes per node per second are constant in n, or logarithmic under loss; 10,000 node-rounds/s without
encryption; at most 1% of a core per node with 100 members and 1 s rounds; 1,000 providers merge within 20 ms.

Protocol time is simulated at one round per second, so only CPU time depends on the machine. Without
arguments, this also redraws docs/architecture/mesh-convergence.svg.
"""

import asyncio
import statistics
import sys
import time
from asyncio.subprocess import PIPE
from pathlib import Path

from grid.crdt.snapshot import Share
from grid.mesh.gossip import GossipReceiver
from grid.mesh.lanes import LaneStore, write_state
from grid.mesh.state_codec import encode_capacities
from grid.swim.members import MemberState
from grid.swim.messages import FactReceived, Lane
from grid.swim.tuning import dissemination_rounds, tuned
from tests.bench.swim_plot import Point, draw
from tests.grid.kit.observed_states import NOW, capacity
from tests.grid.kit.sim_network import NetworkConditions, SimHost, SimNetwork
from tests.grid.mesh.loopback_nodes import opened
from tests.grid.mesh.mesh_crowd import TUNING as CROWD_TUNING
from tests.grid.swim.bounds import detection_bound
from tests.kit.eventually import soon

TUNING = tuned(1.0, 5.0)
SIZES = (8, 16, 32, 64, 128, 256, 512, 1024)
SEEDS = (1, 2, 3)
LOSSES = (0.0, 0.05)
ROUNDS = 30
CROWD = 100
WATCHED_S = 30.0
PROVIDERS = 1000
PLOT = Path(__file__).parents[2] / "docs" / "architecture" / "mesh-convergence.svg"


def main(sizes: tuple[int, ...] = SIZES) -> None:
    points = []
    for loss in LOSSES:
        print(f"loss {loss:.0%}; rounds of {TUNING.probe_interval_s:g} s; the worst of {len(SEEDS)} seeds")
        print(
            "     n   node-rounds/s   bytes/node/s   join (bound)    suspected by all   dead to all (bound)"
        )
        for count in sizes:
            points.append(_point(count, loss))
            print(_line(points[-1]), flush=True)
    if sizes == SIZES:
        PLOT.write_text(draw(points))
        print(f"drawn: {PLOT.name}")
    _merges()
    asyncio.run(_one_of_many())


def _point(count: int, loss: float) -> Point:
    return Point.worst([_measured(count, loss, seed) for seed in SEEDS])


def _measured(count: int, loss: float, seed: int) -> Point:
    network = _settled(count, NetworkConditions(loss=loss, delay_s=(0.001, 0.05)), seed)
    sent, began = network.sent_bytes, time.process_time()
    network.run(ROUNDS)
    speed = count * ROUNDS / (time.process_time() - began)
    rate = (network.sent_bytes - sent) / ROUNDS / count
    joined = _until_known(network)
    suspected, dead = _until_found(network)
    return Point(count, loss, speed, rate, joined, suspected, dead)


def _line(point: Point) -> str:
    count = point.count
    return (
        f"{count:6}   {point.speed:13,.0f}   {point.rate:12,.0f}"
        f"   {point.joined:5.2f} ({dissemination_rounds(count):4.1f})"
        f"   {point.suspected:16.2f}   {point.dead:11.2f} ({detection_bound(count, TUNING):4.1f})"
    )


def _settled(count: int, weather: NetworkConditions, seed: int) -> SimNetwork:
    """Build a converged grid that is one member short of the given size."""
    network = SimNetwork(seed, TUNING, weather)
    network.acquainted(count - 1)
    network.run(5)
    return network


def _until_known(network: SimNetwork) -> float:
    newcomer = network.start("newcomer", ["site-0000:7946"])
    return _seconds(network, lambda host: host is newcomer or "newcomer" in host.node.view.table.members)


def _until_found(network: SimNetwork) -> tuple[float, float]:
    victim = network.up[len(network.up) // 2]
    network.kill(victim)
    suspected = _seconds(network, lambda host: _state(host, victim.site) > MemberState.ALIVE)
    return suspected, suspected + _seconds(
        network, lambda host: _state(host, victim.site) > MemberState.SUSPECT
    )


def _state(host: SimHost, site: str) -> MemberState:
    member = host.node.view.table.get(site)
    return member.state if member else MemberState.DEAD


def _seconds(network: SimNetwork, holds: object) -> float:
    assert callable(holds)
    took = network.until(lambda: all(holds(host) for host in network.up), 200, 0.05)
    return float("nan") if took is None else took


def _merges() -> None:
    """Time decoding a full snapshot, merging it over an older one and deriving capacities."""
    old, new = (_state_of(revision) for revision in (1, 2))
    merged, heard = [], []
    for _ in range(20):
        held, listener = LaneStore("production"), GossipReceiver("production")
        held.handle(old)
        listener.handle(old, 0.0, NOW)
        began = time.process_time()
        held.handle(new)
        merged.append(time.process_time() - began)
        began = time.process_time()
        listener.handle(new, 0.0, NOW)
        heard.append(time.process_time() - began)
    print(f"{PROVIDERS} providers, {len(new.payload):,} bytes, CPU time, median of {len(merged)}")
    print(f"  decoded and merged        {statistics.median(merged) * 1000:6.1f} ms   goal 20 ms")
    print(f"  and read as capacities    {statistics.median(heard) * 1000:6.1f} ms   goal none")


def _state_of(revision: int) -> FactReceived:
    share: Share[bytes] = Share()
    for number in range(PROVIDERS):
        record = encode_capacities([capacity(provider=f"sim-{number:04}", reading=revision)], NOW)
        share = Share(
            {**share.providers, **share.put(f"sim-{number:04}", record, revision, "east").providers}
        )
    return FactReceived(Lane.STATE, "east", revision, write_state(share, "east"), changed=True)


async def _one_of_many() -> None:
    """Measure one node on real sockets, with 99 peers in another process that publish state every 10 s."""
    async with opened("watched", tuning=CROWD_TUNING) as site:
        argv = ("-m", "tests.grid.mesh.mesh_crowd", str(CROWD - 1), site.address)
        crowd = await asyncio.create_subprocess_exec(sys.executable, *argv, stdin=PIPE)
        try:
            await soon(lambda: len(site.living()) == CROWD - 1, "the crowd is there", within_s=120)
            await asyncio.sleep(15)  # let the join gossip die down
            began, counted = time.process_time(), site.mesh.counts.copy()
            await asyncio.sleep(WATCHED_S)
            used = (time.process_time() - began) / WATCHED_S
            datagrams = {k: (site.mesh.counts[k] - counted[k]) / WATCHED_S for k in ("sent", "received")}
        finally:
            crowd.kill()
            await crowd.wait()
    traffic = f"{datagrams['sent']:.0f} datagrams/s sent, {datagrams['received']:.0f} received"
    print(
        f"one of {CROWD} members, rounds of 1 s, sealed, states every 10 s: {used:.2%} of a core   goal 1 %"
    )
    print(f"  {traffic}")


if __name__ == "__main__":
    main(tuple(map(int, sys.argv[1:])) or SIZES)
