"""A fully built configuration, and the process-wide context shared by all configurations."""

from collections.abc import Callable
from dataclasses import field
from hashlib import sha256
from pathlib import Path
from typing import Any

from edge.chain import Chain
from edge.clusters.build import ManagedCluster
from edge.config.load import LoadedConfig
from edge.filters.context import FilterStateStore
from edge.limits.standing import Standing
from edge.store.client import Store
from edge.store.settings import StorePlan
from edge.telemetry.log_writer import AccessLogSink
from edge.telemetry.metrics import EdgeMetrics
from edge.tls import ListenerTls
from grid.contract.topology import Topology
from praxis_frozen import Frozen


class ProcessContext(Frozen):
    """Dependencies and state that outlive a reload.

    now: monotonic seconds.
    wall: Unix seconds.
    new_id: generates a unique ID.
    access: receives access log records.
    """

    now: Callable[[], float]
    wall: Callable[[], float]
    new_id: Callable[[], str]
    access: AccessLogSink
    state: FilterStateStore = field(default_factory=FilterStateStore)
    metrics: EdgeMetrics = field(default_factory=EdgeMetrics)
    store: Store = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "store", Store(self.metrics))


class RuntimeConfig(Frozen):
    """A configuration that is ready to serve.

    chains, tls: each listener's filter chain and TLS contexts, by listener name.
    files, digest: every file that was read, and the hash of their contents.
    effective: returns the configuration with defaults filled in.
    status_tls: the TLS contexts of the admin status endpoint, if any.
    secrets: the files read by filters, such as API keys and backend credentials.
    topologies: the content of the topology files.
    store: the process's store client and this configuration's plan for it, if it has a `store`.
    limits: the limits that the gateway publishes and inherits, if it shares keys.
    sharing_problems: a message for each shared limit or key that needs the operator.
    """

    loaded: LoadedConfig
    chains: dict[str, Chain]
    clusters: dict[str, ManagedCluster]
    tls: dict[str, ListenerTls]
    files: frozenset[Path]
    digest: str
    effective: Callable[[], dict[str, Any]]
    status_tls: ListenerTls | None = None
    secrets: frozenset[Path] = frozenset()
    topologies: dict[Path, Topology] = field(default_factory=dict)
    store: tuple[Store, StorePlan] | None = None
    limits: Standing = field(default_factory=Standing)
    sharing_problems: tuple[str, ...] = ()

    def filters[F](self, kind: type[F]) -> list[F]:
        return [each for chain in self.chains.values() for each in chain.filters(kind)]


def digest(files: frozenset[Path]) -> str:
    """Hash the contents of *files*. An unreadable file counts as empty."""
    whole = sha256()
    for path in sorted(files):
        try:
            content = path.read_bytes()
        except OSError:
            content = b""
        whole.update(b"%d:%b=%d:" % (len(str(path)), str(path).encode(), len(content)) + content)
    return whole.hexdigest()
