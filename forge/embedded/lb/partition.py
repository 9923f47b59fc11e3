"""Network partitions between embedded clusters, enforced by each cluster's Service relays.

`partition.json` in a cluster's directory lists the directories of the lab's partitioned clusters. The daemon
reads it at start-up and on SIGWINCH, and then copies it to
`partition.applied`. All processes share the loopback interface, so a client's cluster is found from the owner
of its socket.
"""

import json
import signal
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from forge.embedded.lb import encounters
from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.lifecycle import record
from forge.embedded.process.spec import ProcessStatus

WANTED, APPLIED = "partition.json", "partition.applied"
PROCESSES = "node/processes"
RELOAD_SIGNAL = signal.SIGWINCH


def pod_processes(folder: Path) -> list[ProcessStatus]:
    """Return the status of each running container process of the cluster whose directory is *folder*."""
    return [found.status for found in record.load(folder / PROCESSES) if found.status.pid]


def confirm(receipt: Path, text: str) -> None:
    """Confirm a reload of network rules by writing their *text* to the file *receipt*, if it differs.

    The Forge command that waits for the confirmation repeats its reload signal until it reads the text. On a
    slow disk, a daemon that rewrote the file for each signal would fall behind, and the command would only
    ever find the file truncated.
    """
    if not receipt.exists() or receipt.read_text(encoding="utf-8") != text:
        receipt.write_text(text, encoding="utf-8")


@dataclass(slots=True)
class Partition:
    """The network partition as seen by the cluster in *folder*: which clients its Services block."""

    folder: Path
    _isolated: tuple[Path, ...] = ()
    _snapshot: OwnedSockets | None = None

    def reload(self, recheck: Callable[[], None]) -> None:
        """Reload `partition.json`, and confirm that by copying it to `partition.applied`.

        If the partition changed, *recheck* is called first, to apply it to open connections. A missing file
        is ignored.
        """
        try:
            text = (self.folder / WANTED).read_text(encoding="utf-8")
        except FileNotFoundError:
            return
        isolated = tuple(map(Path, json.loads(text)))
        if isolated != self._isolated:
            self._isolated = isolated
            # All open connections are rechecked against one snapshot of the pods' sockets. Reading /proc for
            # each connection would stall the daemon.
            self._snapshot = self._sockets()
            try:
                recheck()
            finally:
                self._snapshot = None
        confirm(self.folder / APPLIED, text)

    def blocks(self, protocol: str, client: tuple[str, int], service: tuple[str, int]) -> bool:
        """Whether the partition lies between a client and this cluster's Service address.

        If so, the time is recorded, as evidence that the partition blocked traffic.
        """
        if not self._isolated:
            return False
        sockets = self._snapshot or self._sockets()
        is_blocked = sockets.has(protocol, client, service) != (self.folder in self._isolated)
        if is_blocked:
            encounters.record(self.folder, encounters.PARTITION)
        return is_blocked

    def _sockets(self) -> OwnedSockets:
        """Return the sockets of the pods that are used to tell whether a client is across the partition.

        If this cluster is isolated, they are its own pods, the only clients allowed. Otherwise they are the
        pods of all isolated clusters, the only clients blocked.
        """
        folders = (self.folder,) if self.folder in self._isolated else self._isolated
        return OwnedSockets(s.pid for folder in folders for s in pod_processes(folder) if s.pid)
