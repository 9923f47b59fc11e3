"""Run the gossip mesh on the leader replica, with one SWIM node per network.

`sync` records the desired networks, and a background task applies them with retries. A leave is announced
only for a deleted network. A leader that stops does so silently, and its successor continues as the same
member.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from grid.crd.network import GridNetwork, NetworkTrust
from grid.crd.site import GridSite
from grid.kube.api import KubeApi, KubeError
from grid.mesh.addresses import join
from grid.mesh.advertised import AdvertisedAddress
from grid.mesh.gossip import LocalSiteInfo
from grid.mesh.leader_label import LeaderLabel
from grid.mesh.model import Membership, MeshStatus, ProviderCapacity, SiteMember
from grid.mesh.networks import (
    KEY_MISSING,
    POLL_S,
    NetworkConfig,
    NetworkSession,
    NetworkSupervisor,
    NodeEnvironment,
    network_config,
)
from grid.mesh.settings import MeshSettings
from grid.mesh.signed_state import SignaturePolicy, signature_policy, undeclared_policy
from grid.mesh.spend_codec import NO_SPEND, SpendGossip
from grid.mesh.udp import MeshTransport, open_mesh
from grid.swim.codec import EncodeError
from grid.swim.messages import Event, FactReceived, Lane

log = logging.getLogger(__name__)
PASS_S: Final = 1.0
ISOLATED_S: Final = 10.0
"""The seconds after a SWIM node starts before its status reports that it has no live peer.

The usual cause of the reason NobodyAnswers is a key mismatch.
"""
_ISOLATED = (
    "no other site responds: check that the seeds are reachable, that keys and gridIds match, and that this "
    "site's gossip port takes inbound UDP and TCP, which behind NAT may need port forwards"
)


@dataclass(slots=True)
class MeshManager:
    """Runs one SWIM node for each network, and implements GossipMesh for the reconcile loop.

    Attributes:
        wake: Called to request a reconcile, when gossip or a network's mesh status changes.
        now: Returns Unix seconds.
        chance: The random generator that seeds each node's own generator.
        nonce: Returns 12 unique bytes, for encrypting one message.
        opened: The UDP and TCP transport, or None while the mesh is not running.
        cut: The advertised addresses of the peers that are blocked, for partition tests.
    """

    kube: KubeApi
    settings: MeshSettings
    site: str
    namespace: str
    wake: Callable[[], None]
    now: Callable[[], float]
    chance: random.Random
    nonce: Callable[[], bytes]
    opened: MeshTransport | None = None
    cut: frozenset[str] = frozenset()
    is_leader: Callable[[], bool] = lambda: True
    _configs: dict[str, NetworkConfig] = field(default_factory=dict)
    _unread: frozenset[str] = frozenset()
    _sessions: dict[str, NetworkSession] = field(default_factory=dict)
    _statuses: dict[str, MeshStatus] = field(default_factory=dict)
    _task: asyncio.Task[None] | None = None
    _changed: asyncio.Event = field(default_factory=asyncio.Event)
    _marked_at: float = 0.0
    _capacities: tuple[ProviderCapacity, ...] = ()
    _sites: tuple[GridSite, ...] = ()
    _trusts: dict[str, NetworkTrust | None] = field(default_factory=dict)
    _policies: dict[str, SignaturePolicy] = field(default_factory=dict)

    # Called by the reconcile loop

    def sync(
        self, group: asyncio.TaskGroup, networks: tuple[GridNetwork, ...], unread: frozenset[str]
    ) -> None:
        config = {network.metadata.name: network_config(network) for network in networks}
        if config != self._configs or unread != self._unread:
            self._configs, self._unread = config, unread
            self._changed.set()
        if any(each.key for each in config.values()) and (self._task is None or self._task.done()):
            self._task = group.create_task(self._run(group))

    def set_trust(self, sites: tuple[GridSite, ...], networks: tuple[GridNetwork, ...]) -> None:
        trusts = {network.metadata.name: network.spec.trust for network in networks}
        if sites is self._sites and trusts == self._trusts:
            return
        before, self._sites = self._policies, sites
        self._policies = {site.metadata.name: signature_policy(site, networks) for site in sites}
        if trusts != self._trusts:
            self._trusts = trusts
            for session in self._sessions.values():
                session.receiver.verify_all(self.now())
            return
        for name in {name for name, _ in before.items() ^ self._policies.items()}:
            for session in self._sessions.values():
                session.receiver.verify(name, self.now())

    def stop(self) -> None:
        """Stop gossiping, without telling peers that this site leaves.

        The statuses are cleared, so that a later start counts as not yet synced.
        """
        if self._task is not None:
            self._task.cancel()
        self._statuses = {}

    def publish(self, capacities: tuple[ProviderCapacity, ...], own: LocalSiteInfo) -> None:
        """Gossip this site's providers, metadata, gateway and certificate in each network.

        Only the values that have changed, or are due for a refresh, are sent. Nothing is sent while the mesh
        is not running.
        """
        mesh, now = self.opened, self.now()
        if mesh is None:
            return
        for name, session in self._sessions.items():
            mine = sorted((c for c in capacities if c.network == name), key=lambda c: c.provider)
            revision = session.node.view.revisions.get(Lane.STATE, 0) + 1
            for lane, payload in session.publisher.due(mine, own, revision, now):
                self._publish_lane(mesh, name, lane, payload)

    def capacities(self) -> tuple[ProviderCapacity, ...]:
        found = [session.receiver.capacities() for session in self._sessions.values()]
        if len(found) == 1:
            return found[0]
        whole = tuple(each for same in found for each in same)
        if len(whole) != len(self._capacities) or any(
            a is not b for a, b in zip(whole, self._capacities, strict=True)
        ):
            self._capacities = whole
        return self._capacities

    def members(self) -> Mapping[tuple[str, str], SiteMember]:
        return {
            (name, site): member
            for name, session in self._sessions.items()
            for site, member in session.receiver.members.items()
        }

    def reported_sites(self) -> frozenset[tuple[str, str]]:
        return frozenset(
            (name, site)
            for name, session in self._sessions.items()
            for site in session.receiver.reported_sites()
        )

    def spend(self) -> Mapping[tuple[str, str], SpendGossip]:
        return {
            (name, site): heard
            for name, session in self._sessions.items()
            for site, heard in session.receiver.spend.items()
        }

    def set_spend(self, spend: Mapping[str, SpendGossip]) -> None:
        for name, session in self._sessions.items():
            session.publisher.spend = spend.get(name, NO_SPEND)

    def certificates(self) -> Mapping[tuple[str, str], bytes]:
        return {
            (name, site): pem
            for name, session in self._sessions.items()
            for site, pem in session.receiver.heard.certs.items()
        }

    def has_synced(self) -> bool:
        for name, config in self._configs.items():
            session = self._sessions.get(name)
            if session is None:
                if config.key is not None and name not in self._statuses:
                    return False
            elif session.has_peers and not session.has_synced:
                return False
        return True

    def name_conflict_updates(self) -> int:
        return sum(session.node.view.counts["name_conflict_updates"] for session in self._sessions.values())

    def statuses(self) -> Mapping[str, MeshStatus]:
        now = self.now()
        keyless = [name for name, config in self._configs.items() if config.seeds and config.key is None]
        return dict.fromkeys(keyless, KEY_MISSING) | {
            name: _current_status(found, self._sessions[name], now, self._without_tcp(name))
            if name in self._sessions
            else found
            for name, found in self._statuses.items()
            if name in self._configs
        }

    def describe(self) -> list[dict[str, object]]:
        return [
            {
                "network": name,
                "address": session.node.view.me.address,
                "incarnation": session.node.view.me.incarnation,
                "members": {site: member.state for site, member in sorted(session.receiver.members.items())},
            }
            for name, session in self._sessions.items()
        ]

    def sever(self, addresses: frozenset[str]) -> None:
        """Block gossip to and from *addresses*, for partition tests."""
        self.cut = addresses
        if self.opened is not None:
            self.opened.cut = addresses

    # Background task

    async def _run(self, group: asyncio.TaskGroup) -> None:
        settings, self._statuses = self.settings, {}
        try:
            async with open_mesh(
                group, settings.host, settings.port, self._report, in_pod=bool(settings.pod)
            ) as mesh:
                mesh.cut = self.cut
                self.opened = mesh
                await self._supervise(mesh)
        except OSError as error:
            where = join(settings.host, settings.port)
            problem = MeshStatus(running=False, reason="BindFailed", message=f"{where}: {error.strerror}")
            self._statuses = {name: problem for name, each in self._configs.items() if each.key}
            log.warning("mesh not opened", extra={"address": where, "reason": str(error.strerror)})
            self.wake()
            await asyncio.sleep(PASS_S)
        finally:
            self.opened = None
            self._sessions.clear()
            self._marked_at = 0.0

    async def _supervise(self, mesh: MeshTransport) -> None:
        """Keep each network's SWIM node and the leader's Pod label up to date, in a loop.

        Returns when the load balancer address that this site advertises changes. `sync` then restarts the
        mesh.
        """
        service = AdvertisedAddress(self.kube, self.namespace, self.settings.service)
        address = await self._await_address(service) if service.service else self._address(mesh)
        log.info("mesh opened", extra={"address": address})
        site = NodeEnvironment(
            self.site, self.namespace, address, self.now, self.chance, self.nonce, self.wake, self._policy
        )
        hosting = NetworkSupervisor(self.kube, mesh, site, self._sessions, self._statuses)
        while not service.service or await service.refresh(self.now()) == address:
            self._changed.clear()
            await hosting.reconcile(self._configs, self._unread)
            await self._label()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PASS_S):
                    await self._changed.wait()

    async def _await_address(self, service: AdvertisedAddress) -> str:
        why = f"Service {self.namespace}/{service.service} has no load balancer address"
        waiting = MeshStatus(running=False, reason="AwaitingAddress", message=why)
        while not (address := await service.refresh(self.now())):
            self._statuses = {name: waiting for name, each in self._configs.items() if each.key}
            # The gossip Service selects the labelled Pod, and some load balancers assign no address until the
            # Service has an endpoint.
            await self._label()
            await asyncio.sleep(PASS_S)
        self._statuses = {}
        return address

    async def _label(self) -> None:
        if not self.is_leader() or self.now() - self._marked_at < POLL_S:
            return
        try:
            await LeaderLabel(self.kube, self.namespace, self.settings.pod).ensure()
        except KubeError as error:
            log.warning("mark not held", extra={"status": error.status, "reason": error.reason})
        else:
            self._marked_at = self.now()

    def _address(self, mesh: MeshTransport) -> str:
        return self.settings.advertise or join(self.settings.host, mesh.port)

    def _without_tcp(self, network: str) -> tuple[str, ...]:
        hosted = self.opened.hosted.get(network) if self.opened else None
        return hosted.without_tcp if hosted else ()

    # Events and publishing

    def _policy(self, network: str, site: str) -> SignaturePolicy:
        return self._policies.get(site) or undeclared_policy(site, self._trusts.get(network))

    def _report(self, network: str, event: Event) -> None:
        session, mesh = self._sessions.get(network), self.opened
        if session is None or mesh is None:
            return
        age_s = mesh.age_s(network, event.lane, event.origin) if isinstance(event, FactReceived) else None
        if session.receiver.handle(event, age_s or 0.0, self.now()):
            self.wake()

    def _publish_lane(self, mesh: MeshTransport, network: str, lane: Lane, payload: bytes) -> None:
        try:
            mesh.publish(network, lane, payload)
        except EncodeError as error:
            log.warning("not told", extra={"network": network, "lane": lane.name, "reason": str(error)})


def _current_status(
    found: MeshStatus, session: NetworkSession, now: float, without_tcp: tuple[str, ...]
) -> MeshStatus:
    """Return a network's mesh status: *found*, plus the problems that its running SWIM node shows.

    Those are a site name conflict, providers too large to gossip, and peers that cannot be reached over TCP.
    If no known peer responds, a healthy status is replaced by NobodyAnswers.
    """
    there = (Membership.ALIVE, Membership.SUSPECT)
    is_alone = session.has_peers and all(m.state not in there for m in session.receiver.members.values())
    if is_alone and found.reason == "Running" and now - session.hosted_at >= ISOLATED_S:
        return MeshStatus(running=False, reason="NobodyAnswers", message=_ISOLATED)
    return replace(
        found,
        taken_by=session.receiver.taken_by(now),
        omitted=session.publisher.omitted,
        without_tcp=without_tcp,
        knows_nobody=not session.has_peers
        and not session.receiver.members
        and now - session.hosted_at >= ISOLATED_S,
    )
