"""Stand in for many remote sites: their gateways with one HAProxy, and their gossip with one socket.

A thousand real nodes would need more cores than the operator under test. These answer its pings and send it
what it would hear from them: each site's signed state every 10 s, repeated to match a real mesh's datagram rate.
"""

import asyncio
import contextlib
import itertools
import subprocess
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from pathlib import Path

from grid.mesh.gossip import REFRESH_S, GossipPublisher, LocalSiteInfo
from grid.mesh.model import SiteMetadata
from grid.seal.aead import DecryptedMessage
from grid.seal.signature import load_signing_key
from grid.swim.codec import decode, encode
from grid.swim.facts import digest_of
from grid.swim.members import MemberUpdate
from grid.swim.messages import Fact, Message, MessageKind
from grid.swim.tuning import DEFAULT, MAX_INLINE, fanout
from tests.grid.kit.observed_states import capacity
from tests.grid.mesh.loopback_nodes import NETWORK, keyring
from tests.kit.certs import Authority, Leaf

STATE_BYTES = 400


@contextlib.contextmanager
def gateways(folder: Path, authority: Authority, leaves: Mapping[str, Leaf], port: int) -> Iterator[None]:
    """Serve each site's certificate by SNI, with mutual TLS."""
    (pems := folder / "pem").mkdir(exist_ok=True)
    for name, leaf in leaves.items():
        (pems / f"{name}.pem").write_bytes(leaf.certificate.read_bytes() + leaf.key.read_bytes())
    (config := folder / "haproxy.cfg").write_text(
        "global\n maxconn 4000\ndefaults\n mode http\n timeout client 60s\nfrontend sites\n"
        f" bind 127.0.0.1:{port} ssl crt {pems} ca-file {authority.path} verify required\n"
    )
    with subprocess.Popen(["haproxy", "-db", "-f", config]) as process:
        try:
            yield
        finally:
            process.kill()


class Crowd(asyncio.DatagramProtocol):
    """Each site has one idle provider, with a new sample in every state and *models* models of its own."""

    def __init__(self, leaves: Mapping[str, Leaf], models: int, gateway: str, operator_port: int) -> None:
        self.ring, self.models, self.operator = keyring(grid=NETWORK), models, ("127.0.0.1", operator_port)
        self.publishers = {name: GossipPublisher(name, NETWORK) for name in leaves}
        self.sites = {
            name: LocalSiteInfo(
                SiteMetadata("provider", "us-east", server_name=name),
                gateway,
                key=load_signing_key(leaf.certificate.read_bytes(), leaf.key.read_bytes()),
            )
            for name, leaf in leaves.items()
        }

    def connection_made(self, transport) -> None:
        self.transport, self.address = transport, "{}:{}".format(*transport.get_extra_info("sockname"))

    def datagram_received(self, data: bytes, _address: object) -> None:
        opened = self.ring.open(data)
        ping = decode(opened.text) if isinstance(opened, DecryptedMessage) else None
        if isinstance(ping, Message) and ping.kind is MessageKind.PING:
            self.send(MessageKind.ACK, ping.about, seq=ping.seq, digest=ping.digest)

    def send(self, kind: MessageKind, site: str, *facts: Fact, seq: int = 0, digest: int = 0) -> None:
        message = Message(kind, seq, digest, MemberUpdate(site, self.address, 1, 1), "", "", (), facts)
        self.transport.sendto(self.ring.seal(encode(message)), self.operator)

    def facts(self, site: str, revision: int) -> Iterator[Fact]:
        """Yield the site's state, and every lane on its first turns, in case a datagram is lost."""
        now, publisher = revision * REFRESH_S, self.publishers[site]
        if revision <= 2:
            publisher = self.publishers[site] = GossipPublisher(site, NETWORK)
        models = tuple(f"{site}/model-{number}" for number in range(self.models))
        offered = capacity(site, models=models, reading=revision, at=now)
        for lane, payload in publisher.due([offered], self.sites[site], revision, now):
            assert len(payload) <= MAX_INLINE, "the crowd serves no push/pull: use fewer models a site"
            yield Fact(lane, site, revision, 0.0, digest_of(payload), payload)

    async def talk(self) -> None:
        copies = round(
            fanout(len(self.sites) * STATE_BYTES, DEFAULT)
            / DEFAULT.gossip_interval_s
            * REFRESH_S
            / len(self.sites)
        )
        due = time.monotonic()
        for revision in itertools.count(1):
            for site in self.sites:
                facts = list(self.facts(site, revision))
                for copy in range(copies):
                    for fact in facts[-1:] if copy else facts:
                        self.send(MessageKind.GOSSIP, site, fact)
                    due += REFRESH_S / len(self.sites) / copies
                    await asyncio.sleep(due - time.monotonic())


@contextlib.asynccontextmanager
async def gossiping(crowd: Crowd) -> AsyncIterator[None]:
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: crowd, ("127.0.0.1", 0))
    with contextlib.closing(transport):
        async with asyncio.TaskGroup() as group:
            talking = group.create_task(crowd.talk())
            yield
            talking.cancel()
