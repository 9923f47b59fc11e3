"""Network partitions between embedded clusters, enforced by each cluster's Service relays.

`partition.json` in a cluster's directory lists the directories of the lab's partitioned clusters. The daemon
reads it at start-up and on SIGWINCH, which a daemon of an older Forge ignores, and then copies it to
`partition.applied`. All processes share the loopback interface, so a client's cluster is found from the owner
of its socket.
"""

from __future__ import annotations

import json
import signal
from dataclasses import dataclass
from pathlib import Path

from forge.embedded.process import record, sessions
from forge.embedded.process.spec import ProcessStatus

WANTED, APPLIED = "partition.json", "partition.applied"
RELOAD_SIGNAL = signal.SIGWINCH


def pod_processes(folder: Path) -> list[ProcessStatus]:
    """Return the running containers of the cluster with this directory."""
    return [found.status for found in record.load(folder / "node" / "processes") if found.status.pid]


@dataclass(slots=True)
class Partition:
    """Decide which clients may use the Services of the cluster in *folder*."""

    folder: Path
    _isolated: tuple[Path, ...] = ()
    _text: str | None = None

    def load(self) -> None:
        try:
            self._text = (self.folder / WANTED).read_text(encoding="utf-8")
        except FileNotFoundError:
            self._text = None
        self._isolated = tuple(map(Path, json.loads(self._text or "[]")))

    def acknowledge(self) -> None:
        """Tell the command that wrote the file that it is in effect."""
        if self._text is not None:
            (self.folder / APPLIED).write_text(self._text, encoding="utf-8")

    def blocks(self, protocol: str, client: tuple[str, int]) -> bool:
        """Whether the partition lies between this cluster and a client."""
        if not self._isolated:
            return False
        is_isolated = self.folder in self._isolated
        folders = (self.folder,) if is_isolated else self._isolated
        leaders = {status.pid or 0 for folder in folders for status in pod_processes(folder)}
        return sessions.owns_socket(leaders, protocol, client) != is_isolated
