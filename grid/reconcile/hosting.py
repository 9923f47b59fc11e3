"""Start, reconfigure and stop one SWIM node per GridNetwork on a shared transport.

    config -> keys (Secret) -> checkpoint (ConfigMap) -> node -> status

A failed step is retried on the next pass while running nodes continue.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from grid.crd.base import SecretRef
from grid.crd.durations import seconds
from grid.crd.network import GridNetwork
from grid.kube.port import SECRET, Kube, KubeFault
from grid.mesh.addresses import split
from grid.mesh.udp import MAX_NETWORKS, Mesh
from grid.reconcile.gossip import Listener, Teller
from grid.reconcile.remembered import Remembered, memory_name
from grid.reconcile.swim_keys import NoKey, keys_of, ring_of
from grid.reconcile.world import MeshStanding
from grid.seal.aead import Keyring
from grid.swim.codec import Unspeakable
from grid.swim.node import Memory, SwimNode
from grid.swim.tuning import DEFAULT, Tuning, tuned

log = logging.getLogger(__name__)
LOOK_S: Final = 10.0
"""Poll interval for the key Secret. RBAC allows a get by name but no watch."""


@dataclass(frozen=True, slots=True)
class Wanted:
    """The gossip settings from one GridNetwork's spec."""

    uid: str
    grid_id: str
    seeds: tuple[str, ...]
    tuning: Tuning
    key: SecretRef | None


@dataclass(slots=True)
class Line:
    """A running network's SWIM node, configuration and gossip state."""

    wanted: Wanted
    keys: tuple[bytes, ...]
    node: SwimNode
    memory: Remembered
    calls_somebody: bool
    listener: Listener
    teller: Teller
    keys_at: float
    hosted_at: float

    @property
    def has_met(self) -> bool:
        """Whether the node has merged a peer's state or found it equal to its own."""
        view = self.node.view
        return view.agreed_at is not None or view.counts["merged"] > 0


def wanted_of(network: GridNetwork) -> Wanted:
    swim, spec = network.spec.swim, network.spec
    tuning = tuned(
        seconds(swim.probe_interval, DEFAULT.probe_interval_s),
        seconds(swim.suspicion_timeout, DEFAULT.suspicion_s),
        swim.gossip_nodes,
    )
    return Wanted(network.metadata.uid, network.grid_id, spec.seeds, tuning, spec.tls.swim_key_ref)


def running(wanted: Wanted) -> MeshStanding:
    """Return the status of a running mesh, naming any malformed seeds."""
    none = [seed for seed in wanted.seeds if split(seed) is None]
    if not none:
        return MeshStanding(running=True, reason="Running")
    message = f"seeds must be host:port: {', '.join(none)[:200]}"
    return MeshStanding(running=True, reason="SeedsUnusable", message=message)


@dataclass(frozen=True, slots=True)
class Site:
    """The local site's identity and dependencies, shared by its SWIM nodes.

    address: the advertised address.
    now: returns Unix seconds.
    rng: seeds each node's random generator.
    nonce: returns 12 unique bytes.
    wake: called when a network's status changes.
    """

    name: str
    namespace: str
    address: str
    now: Callable[[], float]
    chance: random.Random
    nonce: Callable[[], bytes]
    wake: Callable[[], None]


@dataclass(slots=True)
class Hosting:
    """Reconciles running SWIM nodes with their configs. Sessions and statuses are keyed by network."""

    kube: Kube
    mesh: Mesh
    site: Site
    lines: dict[str, Line] = field(default_factory=dict)
    standings: dict[str, MeshStanding] = field(default_factory=dict)

    async def attend(self, wanted: Mapping[str, Wanted], unread: frozenset[str]) -> None:
        """Reconcile every network once. Networks in *unread* failed to parse and are left unchanged."""
        self._let_go(wanted, unread)
        for place, name in enumerate(sorted(wanted)):
            await self._attend(name, wanted[name], place)

    def _let_go(self, all_wanted: Mapping[str, Wanted], unread: frozenset[str]) -> None:
        """Leave deleted networks. Silently drop those whose key reference is gone or whose grid id changed."""
        for name, line in list(self.lines.items()):
            wanted = all_wanted.get(name)
            if wanted is None and name in unread:
                continue
            if wanted is None:
                self.mesh.leave(name)
                log.info("left", extra={"network": name})
            elif wanted.key is not None and wanted.grid_id == line.wanted.grid_id:
                continue
            else:
                self.mesh.drop(name)
            del self.lines[name]
        for name in self.standings.keys() - all_wanted.keys():
            del self.standings[name]

    async def _attend(self, name: str, wanted: Wanted, place: int) -> None:
        try:
            standing = await self._standing(name, wanted, place)
        except KubeFault as fault:
            log.info("mesh waits for the API", extra={"network": name, "reason": fault.reason})
            return
        if standing is None:
            self.standings.pop(name, None)
        elif self.standings.get(name) != standing:
            self.standings[name] = standing
            facts = {"network": name, "reason": standing.reason}
            log.log(logging.INFO if standing.running else logging.WARNING, "mesh", extra=facts)
            self.site.wake()

    async def _standing(self, name: str, wanted: Wanted, place: int) -> MeshStanding | None:
        """Start or update one network's node and return its status."""
        if wanted.key is None:
            missing = "spec.seeds requires spec.tls.swimKeyRef, because gossip is always encrypted"
            return (
                MeshStanding(running=False, reason="SwimKeyMissing", message=missing)
                if wanted.seeds
                else None
            )
        if place >= MAX_NETWORKS:
            return MeshStanding(
                running=False,
                reason="TooManyNetworks",
                message=f"an operator can join at most {MAX_NETWORKS} networks",
            )
        line = self.lines.get(name)
        if line is not None:
            await line.memory.keep(line.node.memory(), self.site.now())
        if line is not None and line.wanted == wanted and self.site.now() - line.keys_at < LOOK_S:
            return self.standings.get(name) or running(wanted)
        keys = await self._keys(wanted.key)
        if isinstance(keys, NoKey):
            return self._keyless(line, keys)
        ring = ring_of(keys, wanted.grid_id, wanted.key, self.site.nonce)
        if isinstance(ring, NoKey):
            return self._keyless(line, ring)
        if line is None:
            return await self._host(name, wanted, keys, ring)
        self._adjust(name, line, wanted, keys, ring)
        return running(wanted)

    def _keyless(self, line: Line | None, problem: NoKey) -> MeshStanding:
        """Report an unusable key. A running node keeps its last good key; a new node does not start."""
        if line is None:
            return MeshStanding(running=False, reason=problem.reason, message=problem.message)
        line.keys_at = self.site.now()
        message = f"{problem.message}; still using the previous key"
        return MeshStanding(running=True, reason=problem.reason, message=message)

    async def _keys(self, ref: SecretRef) -> tuple[bytes, ...] | NoKey:
        try:
            return keys_of(await self.kube.get(SECRET, ref.name, ref.namespace), ref)
        except KubeFault as fault:
            if not fault.status or fault.status >= 500:
                raise
            return NoKey("SwimKeyUnreadable", f"Secret {ref.namespace}/{ref.name}: {fault.reason}")

    async def _host(self, name: str, wanted: Wanted, keys: tuple[bytes, ...], ring: Keyring) -> MeshStanding:
        for other, line in self.lines.items():
            if line.wanted.grid_id == wanted.grid_id and set(line.keys) & set(keys):
                said = f"GridNetwork {other} already uses this gridId and key"
                return MeshStanding(running=False, reason="GridIdTaken", message=said)
        store = Remembered(self.kube, self.site.namespace, memory_name(name), (name, wanted.uid))
        memory = await store.load()
        try:
            node = self._node(wanted, memory)
        except Unspeakable as fault:
            return MeshStanding(running=False, reason="AddressUnusable", message=str(fault))
        calls = any(seed != node.view.me.address for seed in (*wanted.seeds, *memory.peers))
        listener, teller = Listener(name), Teller(self.site.name)
        now = self.site.now()
        self.lines[name] = Line(wanted, keys, node, store, calls, listener, teller, now, now)
        self.mesh.host(name, node, ring, wanted.seeds)
        await store.keep(node.memory(), self.site.now())
        return running(wanted)

    def _node(self, wanted: Wanted, memory: Memory) -> SwimNode:
        chance = random.Random(self.site.chance.getrandbits(128))  # noqa: S311 (peer selection only)
        instance = self.site.chance.getrandbits(32)
        return SwimNode(self.site.name, self.site.address, instance, chance, wanted.tuning, memory)

    def _adjust(self, name: str, line: Line, wanted: Wanted, keys: tuple[bytes, ...], ring: Keyring) -> None:
        line.keys_at = self.site.now()
        if keys != line.keys:
            self.mesh.rekey(name, ring)
            log.info("rekeyed", extra={"network": name, "count": len(keys)})
        if wanted.tuning != line.wanted.tuning:
            line.node.retune(wanted.tuning)
        if wanted.seeds != line.wanted.seeds:
            self.mesh.reseed(name, wanted.seeds)
        line.wanted, line.keys = wanted, keys
