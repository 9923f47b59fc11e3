"""What the server takes into use: one whole configuration, live; and what is the same for all of them in a
process."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

from edge.chain import Chain
from edge.clusters.build import Live
from edge.config.load import Loaded
from edge.filters.context import Kept
from edge.telemetry.log_writer import Access
from edge.telemetry.metrics import EdgeMetrics
from edge.tls import ListenerTls


@dataclass(frozen=True, slots=True)
class Outside:
    """What is the same for every configuration of one process, handed down from main.

    now: monotonic seconds, wall: unix seconds, new_id: an id nobody had before, access: takes what a
    line of the access log is made of.
    """

    now: Callable[[], float]
    wall: Callable[[], float]
    new_id: Callable[[], str]
    access: Access
    kept: Kept = field(default_factory=Kept)
    metrics: EdgeMetrics = field(default_factory=EdgeMetrics)


@dataclass(frozen=True, slots=True)
class Built:
    """chains, tls: by listener name. clusters: by name. files: all that was read. digest: of their
    contents. understood: the configuration as plain values, in full. status_tls: of the admin's status
    endpoint, where there is one. secrets: those of *files* that filters read: clients' keys, credentials for
    backends."""

    loaded: Loaded
    chains: dict[str, Chain]
    clusters: dict[str, Live]
    tls: dict[str, ListenerTls]
    files: frozenset[Path]
    digest: str
    understood: Callable[[], dict[str, Any]]
    status_tls: ListenerTls | None = None
    secrets: frozenset[Path] = frozenset()


def digest(files: frozenset[Path]) -> str:
    """Of all contents; a file that cannot be read counts as empty."""
    whole = sha256()
    for path in sorted(files):
        try:
            content = path.read_bytes()
        except OSError:
            content = b""
        whole.update(b"%d:%b=%d:" % (len(str(path)), str(path).encode(), len(content)) + content)
    return whole.hexdigest()
