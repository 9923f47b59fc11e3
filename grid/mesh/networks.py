"""Start, reconfigure and stop one SWIM node per GridNetwork on a shared transport.

    config -> keys (Secret) -> checkpoint (ConfigMap) -> node -> status

A failed step is retried on the next pass while running nodes continue.
"""

import logging
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from grid.crd.base import SecretRef
from grid.crd.durations import seconds
from grid.crd.network import GridNetwork
from grid.kube.api import SECRET, KubeApi, KubeError
from grid.mesh.addresses import split
from grid.mesh.gossip import GossipPublisher, GossipReceiver
from grid.mesh.model import MeshStatus
from grid.mesh.peer_store import PeerStore, configmap_name
from grid.mesh.signed_state import SignaturePolicy
from grid.mesh.swim_keys import KeyProblem, build_keyring, read_keys
from grid.mesh.udp import MAX_NETWORKS, MeshTransport
from grid.seal.aead import Keyring
from grid.swim.codec import EncodeError
from grid.swim.node import NodeCheckpoint, SwimNode
from grid.swim.tuning import DEFAULT, Tuning, tuned
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
KEY_MISSING: Final = MeshStatus(
    running=False,
    reason="SwimKeyMissing",
    message="spec.seeds requires spec.tls.swimKeyRef, because gossip is always encrypted",
)
POLL_S: Final = 10.0
"""The seconds between reads of the gossip key's Secret. RBAC allows a get by name but no watch."""


class NetworkConfig(Frozen):
    """The gossip settings from one GridNetwork's spec."""

    uid: str
    grid_id: str
    seeds: tuple[str, ...]
    tuning: Tuning
    key: SecretRef | None


@dataclass(slots=True)
class NetworkSession:
    """A running network's SWIM node, configuration and gossip state."""

    config: NetworkConfig
    keys: tuple[bytes, ...]
    node: SwimNode
    memory: PeerStore
    has_peers: bool
    receiver: GossipReceiver
    publisher: GossipPublisher
    keys_at: float
    hosted_at: float

    @property
    def has_synced(self) -> bool:
        """Whether the node has merged a peer's state or found it equal to its own."""
        view = self.node.view
        return view.agreed_at is not None or view.counts["merged"] > 0


def network_config(network: GridNetwork) -> NetworkConfig:
    swim, spec = network.spec.swim, network.spec
    tuning = tuned(
        seconds(swim.probe_interval, DEFAULT.probe_interval_s),
        seconds(swim.suspicion_timeout, DEFAULT.suspicion_s),
        swim.gossip_nodes,
    )
    return NetworkConfig(network.metadata.uid, network.grid_id, spec.seeds, tuning, spec.tls.swim_key_ref)


def running_status(config: NetworkConfig) -> MeshStatus:
    """Return the status of a running mesh, with a message that lists any malformed seeds."""
    malformed = [seed for seed in config.seeds if split(seed) is None]
    if not malformed:
        return MeshStatus(running=True, reason="Running")
    message = f"seeds must be host:port: {', '.join(malformed)[:200]}"
    return MeshStatus(running=True, reason="SeedsUnusable", message=message)


class NodeEnvironment(Frozen):
    """The local site's identity and dependencies, shared by its SWIM nodes.

    address: the advertised address.
    now: returns Unix seconds.
    rng: seeds each node's random generator.
    nonce: returns 12 unique bytes.
    wake: called when a network's status changes.
    policy: returns the signature policy for a network and another site.
    """

    name: str
    namespace: str
    address: str
    now: Callable[[], float]
    rng: random.Random
    nonce: Callable[[], bytes]
    wake: Callable[[], None]
    policy: Callable[[str, str], SignaturePolicy]


@dataclass(slots=True)
class NetworkSupervisor:
    """Reconciles running SWIM nodes with their configs. Sessions and statuses are keyed by network."""

    kube: KubeApi
    mesh: MeshTransport
    site: NodeEnvironment
    sessions: dict[str, NetworkSession] = field(default_factory=dict)
    statuses: dict[str, MeshStatus] = field(default_factory=dict)

    async def reconcile(self, config: Mapping[str, NetworkConfig], unread: frozenset[str]) -> None:
        """Reconcile every network once. Networks in *unread* failed to parse and are left unchanged."""
        self._remove_unwanted(config, unread)
        for index, name in enumerate(sorted(config)):
            await self._reconcile_network(name, config[name], index)

    def _remove_unwanted(self, configs: Mapping[str, NetworkConfig], unread: frozenset[str]) -> None:
        """Stop the SWIM nodes of networks that were deleted, lost their swimKeyRef or changed gridId.

        Only for a deleted network are the peers told that this site leaves. Networks in *unread* keep
        running.
        """
        for name, session in list(self.sessions.items()):
            config = configs.get(name)
            if config is None and name in unread:
                continue
            if config is None:
                self.mesh.leave(name)
                log.info("left", extra={"network": name})
            elif config.key is not None and config.grid_id == session.config.grid_id:
                continue
            else:
                self.mesh.drop(name)
            del self.sessions[name]
        for name in self.statuses.keys() - configs.keys():
            del self.statuses[name]

    async def _reconcile_network(self, name: str, config: NetworkConfig, index: int) -> None:
        try:
            status = await self._ensure_node(name, config, index)
        except KubeError as error:
            log.info("mesh waits for the API", extra={"network": name, "reason": error.reason})
            return
        if status is None:
            self.statuses.pop(name, None)
        elif self.statuses.get(name) != status:
            self.statuses[name] = status
            fields = {"network": name, "reason": status.reason}
            log.log(logging.INFO if status.running else logging.WARNING, "mesh", extra=fields)
            self.site.wake()

    async def _ensure_node(self, name: str, config: NetworkConfig, index: int) -> MeshStatus | None:
        """Start or update one network's SWIM node, save its checkpoint, and return its status.

        Returns None for a network that has neither a gossip key nor seeds.
        """
        if config.key is None:
            return KEY_MISSING if config.seeds else None
        if index >= MAX_NETWORKS:
            return MeshStatus(
                running=False,
                reason="TooManyNetworks",
                message=f"an operator can join at most {MAX_NETWORKS} networks",
            )
        session = self.sessions.get(name)
        if session is not None:
            session.memory.owner = (name, config.uid)  # the GridNetwork may have been recreated
            await session.memory.save(session.node.memory(), self.site.now())
        if session is not None and session.config == config and self.site.now() - session.keys_at < POLL_S:
            return self.statuses.get(name) or running_status(config)
        keys = await self._keys(config.key)
        if isinstance(keys, KeyProblem):
            return self._key_problem_status(session, keys)
        ring = build_keyring(keys, config.grid_id, config.key, self.site.nonce)
        if isinstance(ring, KeyProblem):
            return self._key_problem_status(session, ring)
        if session is None:
            return await self._start_node(name, config, keys, ring)
        self._reconfigure(name, session, config, keys, ring)
        return running_status(config)

    def _key_problem_status(self, session: NetworkSession | None, problem: KeyProblem) -> MeshStatus:
        """Return the mesh status for a network whose gossip key is unusable.

        A running node keeps its last good key, and waits a polling interval before the next read. A new node
        does not start.
        """
        if session is None:
            return MeshStatus(running=False, reason=problem.reason, message=problem.message)
        session.keys_at = self.site.now()
        message = f"{problem.message}; still using the previous key"
        return MeshStatus(running=True, reason=problem.reason, message=message)

    async def _keys(self, ref: SecretRef) -> tuple[bytes, ...] | KeyProblem:
        try:
            return read_keys(await self.kube.get(SECRET, ref.name, ref.namespace), ref)
        except KubeError as error:
            # An outage of the API server says nothing about the key, so it is retried without changing the
            # status.
            if not error.status or error.status >= 500:
                raise
            return KeyProblem("SwimKeyUnreadable", f"Secret {ref.namespace}/{ref.name}: {error.reason}")

    async def _start_node(
        self, name: str, config: NetworkConfig, keys: tuple[bytes, ...], ring: Keyring
    ) -> MeshStatus:
        for other, session in self.sessions.items():
            if session.config.grid_id == config.grid_id and set(session.keys) & set(keys):
                message = f"GridNetwork {other} already uses this gridId and key"
                return MeshStatus(running=False, reason="GridIdTaken", message=message)
        store = PeerStore(self.kube, self.site.namespace, configmap_name(name), (name, config.uid))
        memory = await store.load()
        try:
            node = self._node(config, memory)
        except EncodeError as error:
            return MeshStatus(running=False, reason="AddressUnusable", message=str(error))
        calls = any(seed != node.view.me.address for seed in (*config.seeds, *memory.peers))
        receiver = GossipReceiver(name, grid_id=config.grid_id, policy=partial(self.site.policy, name))
        publisher = GossipPublisher(self.site.name, config.grid_id)
        now = self.site.now()
        self.sessions[name] = NetworkSession(config, keys, node, store, calls, receiver, publisher, now, now)
        self.mesh.host(name, node, ring, config.seeds)
        await store.save(node.memory(), self.site.now())
        return running_status(config)

    def _node(self, config: NetworkConfig, memory: NodeCheckpoint) -> SwimNode:
        rng = random.Random(self.site.rng.getrandbits(128))  # noqa: S311 (peer selection only)
        instance = self.site.rng.getrandbits(32)
        return SwimNode(self.site.name, self.site.address, instance, rng, config.tuning, memory)

    def _reconfigure(
        self,
        name: str,
        session: NetworkSession,
        config: NetworkConfig,
        keys: tuple[bytes, ...],
        ring: Keyring,
    ) -> None:
        session.keys_at = self.site.now()
        if keys != session.keys:
            self.mesh.rekey(name, ring)
            log.info("rekeyed", extra={"network": name, "count": len(keys)})
        if config.tuning != session.config.tuning:
            session.node.retune(config.tuning)
        if config.seeds != session.config.seeds:
            self.mesh.reseed(name, config.seeds)
            if not session.has_peers and any(seed != session.node.view.me.address for seed in config.seeds):
                # The site had nobody to call, so its time to find a peer begins with this first seed.
                session.has_peers, session.hosted_at = True, self.site.now()
        session.config, session.keys = config, keys
