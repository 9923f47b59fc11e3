"""Load the operator's topology files as upstream clusters, provider routes and credentials."""

import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from edge.config.clusters import (
    ClientCert,
    Cluster,
    ClusterCa,
    ClusterTls,
    Endpoint,
    FreezeCheck,
    TopologyOptions,
)
from edge.config.load import LoadedConfig
from edge.config.problems import ConfigProblem
from edge.filters.context import GeneratedRouting
from grid.contract.inference import ALIVE_PATH
from grid.contract.topology import MAX_BYTES, Topology, TopologyRejected, Upstream, parse_topology

log = logging.getLogger("edge.topology")


@dataclass(slots=True)
class TopologyFiles:
    """The parsed topologies by path. `contents` has the bytes that were read, or None for a missing file."""

    parsed: dict[Path, Topology] = field(default_factory=dict)
    contents: dict[Path, bytes | None] = field(default_factory=dict)
    problems: list[ConfigProblem] = field(default_factory=list)

    def upstreams(self) -> dict[str, Upstream]:
        """Return the clusters by name, without those that two networks define differently.

        Otherwise the first file that defines a name wins.
        """
        contested = self.contested()
        clusters = (each for topology in reversed(self.parsed.values()) for each in topology.clusters)
        return {each.name: each for each in clusters if each.name not in contested}

    def contested(self) -> set[str]:
        """Return the cluster names that the topologies of different networks define in conflicting ways.

        Two definitions conflict if they name different sites. Without a site, any difference is a conflict.
        """
        first: dict[str, tuple[str, object]] = {}
        names = set()
        for topology in self.parsed.values():
            for each in topology.clusters:
                # A site's new address reaches one file before the other.
                network, place = first.setdefault(each.name, (topology.network, each.site or each))
                if network != topology.network and place != (each.site or each):
                    names.add(each.name)
        return names

    def is_current(self) -> bool:
        """Return whether every topology file still has the content that was read. Raises OSError."""
        return all(_read(path) == content for path, content in self.contents.items())

    def watched(self, options: TopologyOptions | None) -> set[Path]:
        """Return the files to watch for a reload: the topologies, certificates and credential files.

        They need not exist. The set is empty if no topology is configured.
        """
        if options is None:
            return set()
        certs = (Path(options.certs_dir, name) for name in ("ca.crt", "tls.crt", "tls.key"))
        return {*self.contents, *certs, *self.routing(options, ()).credential_files().values()}

    def routing(self, options: TopologyOptions, generated: Collection[str]) -> GeneratedRouting:
        """Return the routing data that filters take from the topologies.

        *generated* names the topology's clusters that no configured cluster replaces.
        """
        upstreams = self.upstreams()
        return GeneratedRouting(
            {name: each for name, each in upstreams.items() if name in generated or not each.provider_hop},
            tuple(self.parsed.values()),
            Path(options.credentials_dir),
        )


def read_topologies(loaded: LoadedConfig, previous: Mapping[Path, Topology]) -> TopologyFiles:
    """Read the topology files, and collect a problem for each that is unreadable or invalid.

    A file that has disappeared keeps its *previous* content.
    """
    files, options = TopologyFiles(), loaded.gateway.topology
    if options is None:
        return files
    for index, path in enumerate(map(Path, options.files)):
        why, files.contents[path] = "", None
        try:
            content = files.contents[path] = _read(path)
            if content is not None:
                files.parsed[path] = parse_topology(content)
            elif path in previous:
                files.parsed[path] = previous[path]
                log.warning("topology missing, the one in use stays", extra={"file": str(path)})
            elif not options.optional:
                why = "does not exist; set topology.optional to start without it"
        except OSError as error:
            why = f"cannot be read: {error.strerror}"
        except TopologyRejected as rejected:
            why = f"is not a valid topology: {rejected}"
        if why:
            files.problems.append(loaded.document.problem(("topology", "files", index), f"{path} {why}"))
    for name in sorted(files.contested()):
        log.error("cluster left out: two networks define it differently, rename one", extra={"cluster": name})
    return files


def cluster_model(upstream: Upstream, options: TopologyOptions) -> Cluster:
    """Return the cluster configuration for an *upstream* from a topology file.

    Its address comes from the topology. The timeouts, limits and mutual TLS certificates come from *options*.
    """
    tls = None if upstream.sni is None else ClusterTls(sni=upstream.sni)
    if upstream.transport == "mutual_tls":
        certs = options.certs_dir  # already expanded and resolved, so skip validation
        tls = ClusterTls(
            sni=upstream.sni,
            ca=ClusterCa.model_construct(ca_path=f"{certs}/ca.crt"),
            client_cert=ClientCert.model_construct(cert_path=f"{certs}/tls.crt", key_path=f"{certs}/tls.key"),
        )
    check = FreezeCheck(path=upstream.health_path or ALIVE_PATH, ends_requests=True)
    return Cluster(
        name=upstream.name,
        endpoints=[Endpoint(address=upstream.address)],
        tls=tls,
        freeze_check=check if upstream.ends_requests else None,
        host=None if upstream.provider_hop else upstream.address.removesuffix(":443" if tls else ":80"),
        **options.cluster_defaults.model_dump(exclude_unset=True),
    )


def _read(path: Path) -> bytes | None:
    try:
        with path.open("rb") as file:
            return file.read(MAX_BYTES + 1)
    except FileNotFoundError:
        return None
