"""Delay, drop or throttle traffic to an embedded cluster's Services, for links and network faults.

The proxy in front of each Service does this. `links.json` lists the peers, other clusters or services, whose
traffic is impaired. For each it gives the folder that records the peer's processes, and the settings for each
direction. The daemon reads that file at start-up and on SIGWINCH, and confirms by copying it to
`links.applied`.
"""

import json
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from forge.embedded.lb import encounters
from forge.embedded.lb.partition import confirm
from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.lifecycle import record
from forge.embedded.process.relays.shapers import DIRECT, Route, Shaper
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
WANTED, APPLIED = "links.json", "links.applied"


class _Peer(Frozen):
    """The processes at the other end of an impaired link, and the shaping of their traffic.

    Attributes:
        records: The folder with the records of the peer's supervised processes.
        process: The name of the one process in *records* that is the peer, or empty if all of them are.
    """

    records: Path
    process: str
    route: Route

    def sockets(self, tables: dict[str, list[str]]) -> OwnedSockets:
        statuses = (found.status for found in record.load(self.records))
        return OwnedSockets((s.pid for s in statuses if s.pid and self.process in ("", s.name)), tables)


@dataclass(slots=True)
class Links:
    """The link impairments of the cluster in *folder*, which decide how a client's traffic is shaped."""

    folder: Path
    _peers: dict[str, _Peer] = field(default_factory=dict)
    _snapshot: list[OwnedSockets] | None = None

    def reload(self, recheck: Callable[[], None]) -> None:
        """Reload `links.json`, and confirm that by copying it to `links.applied`.

        If the links changed, *recheck* is called first, to apply them to open connections. A missing or
        invalid file is ignored.
        """
        try:
            text = (self.folder / WANTED).read_text(encoding="utf-8")
            peers = {
                name: _Peer(
                    Path(raw["records"]), raw["process"], Route(_shaper(raw["in"]), _shaper(raw["out"]))
                )
                for name, raw in json.loads(text).items()
            }
        except FileNotFoundError:
            return
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            log.warning("links not loaded", extra={"reason": repr(error)})
            return
        if peers != self._peers:
            # An unchanged peer keeps its shapers, with the traffic that they have counted.
            self._peers = {n: self._peers[n] if self._peers.get(n) == p else p for n, p in peers.items()}
            tables: dict[str, list[str]] = {}
            # All open connections are rechecked against one snapshot of the peers' sockets. Reading /proc for
            # each connection would stall the daemon.
            self._snapshot = [peer.sockets(tables) for peer in self._peers.values()]
            try:
                recheck()
            finally:
                self._snapshot = None
        confirm(self.folder / APPLIED, text)

    def route(self, protocol: str, client: tuple[str, int], service: tuple[str, int]) -> Route:
        """Return how to shape a connection from *client*, found by the process that owns its socket.

        If that process is at the other end of an impaired link, the time is also recorded, as evidence that
        the link affected traffic. Any other client gets DIRECT, which means no shaping.
        """
        tables: dict[str, list[str]] = {}
        owned = self._snapshot or (peer.sockets(tables) for peer in self._peers.values())
        for (name, peer), sockets in zip(self._peers.items(), owned, strict=True):
            if sockets.has(protocol, client, service):
                encounters.record(self.folder, name)
                return peer.route
        return DIRECT


def _shaper(settings: dict[str, float]) -> Shaper | None:
    return Shaper(**settings) if any(settings.values()) else None  # type: ignore[arg-type]  # only its numbers
