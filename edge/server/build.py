"""Build filter chains, clusters and TLS contexts from a loaded configuration.

This runs for `praxis-edge -t`, which only validates, at start-up and on each reload. Certificates and secrets
are read here. Live traffic is unaffected until the server activates the result.
"""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path as FilesystemPath

from edge.chain import Chain
from edge.clusters.build import ClusterSet, ManagedCluster, build_clusters, tls_files
from edge.clusters.topology import TopologyFiles, read_topologies
from edge.config.load import LoadedConfig
from edge.config.model import ListenerTls as TlsModel
from edge.config.problems import ConfigProblem, ConfigRejected, Path
from edge.config.snapshot import FileSnapshot
from edge.filters.context import FilterContext
from edge.filters.registry import build_chains
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.limits.cache import read_known
from edge.limits.standing import Standing
from edge.server import shared_state
from edge.server.effective_config import effective_config
from edge.server.price_checks import check_prices, unheld_budgets
from edge.server.runtime_config import ProcessContext, RuntimeConfig, digest
from edge.store.plan import StoreConfigError, plan_store
from edge.store.settings import StorePlan, StoreSettings
from edge.tls import CertificateFiles, ListenerFiles, ListenerTls, TlsConfigError
from edge.wire.pool import Cluster, Endpoint

_VERSIONS = {"tls12": ssl.TLSVersion.TLSv1_2, "tls13": ssl.TLSVersion.TLSv1_3}


def build(
    loaded: LoadedConfig,
    process: ProcessContext,
    previous: RuntimeConfig | None = None,
    *,
    is_check: bool = False,
) -> RuntimeConfig:
    """Build a runtime configuration, or raise ConfigRejected with all load and build problems.

    *is_check* is True for `-t`, which also refuses a model without which a start would go on.
    """
    files = SecretReader()
    chains: dict[str, Chain] = {}
    pool = loaded.gateway.runtime.upstream_keepalive_pool_size
    options, topology = (
        loaded.gateway.topology,
        read_topologies(loaded, previous.topologies if previous else {}),
    )
    files.snapshot.add_before_reading(topology.watched(options))
    found = build_clusters(loaded, previous.clusters if previous else {}, pool, topology.upstreams().values())
    routing = topology.routing(options, found.generated) if options else None
    problems, clusters = [*loaded.problems, *topology.problems, *found.problems], found.live
    plan = _store_plan(loaded, files, problems)
    store = (process.store, plan) if plan else None
    keys_file, standing = shared_state.shared_key_file(loaded), Standing()
    if keys_file is not None:
        with _store_problems(loaded, problems):
            before = previous.limits.known if previous else standing.known
            standing = shared_state.read_standing(loaded, keys_file, files, before)
    process.state.begin()
    context = FilterContext(
        "",
        process.state,
        files,
        process.metrics,
        {**_placeholder_clusters(found), **{name: live.cluster for name, live in clusters.items()}},
        process.now,
        process.wall,
        process.new_id,
        process.access,
        topology=routing,
        store=store,
        environ=loaded.load_context.environ,
        spare_usage_file=None if keys_file is None else f"{keys_file}.usage.db",
    )
    try:
        with _store_problems(loaded, problems):
            chains = build_chains(loaded, context, shared_state.inheritance(loaded, standing))
    except ConfigRejected as rejected:
        # If the name of an invalid cluster is unreadable, any reference to a missing cluster may have meant
        # that cluster. Those errors would only distract from the real one.
        problems += [p for p in rejected.problems if found.unusable is not None or "no cluster" not in p.why]
    sharing_problems: list[str] = []
    if keys_file is not None and chains:
        with _store_problems(loaded, problems):
            if read_known(keys_file) not in (None, standing.known) and not problems:
                # A sync came in between, so the keys that were read may be newer than the limits.
                return build(loaded, process, previous, is_check=is_check)
            sharing_problems += shared_state.find_problems(standing, chains, keys_file)
    errors, warnings = check_prices(loaded, chains, previous.chains if previous else {}, is_check=is_check)
    problems += errors
    sharing_problems += unheld_budgets(chains)
    warnings += [
        loaded.document.problem(("store",), why) for why in (*sharing_problems, *standing.differences)
    ]
    if chains and plan is not None and plan.settings.keys_secret and plan.keys_file is None:
        why = "has no key file to share: set keys_file, or the file of api_key_auth"
        problems.append(loaded.document.problem(("store", "keys_secret_file"), why))
    files.snapshot.add_before_reading(_tls_paths(loaded, {}))
    tls = _listeners_tls(loaded, problems)
    status_tls = _status_tls(loaded, problems)
    read = frozenset(
        (FilesystemPath(loaded.document.file), *files.seen, *files.optional, *_tls_paths(loaded, clusters))
    )
    read = read.union(topology.watched(options))
    if problems:
        raise ConfigRejected(problems, read)
    return RuntimeConfig(
        replace(loaded, warnings=(*loaded.warnings, *warnings)),
        chains,
        clusters,
        tls,
        read,
        _digest(loaded, read, topology, files.snapshot, found.snapshot),
        partial(effective_config, loaded, [clusters[name].model for name in sorted(found.generated)]),
        status_tls,
        frozenset(files.seen),
        topologies=topology.parsed,
        store=store,
        limits=standing,
        sharing_problems=tuple(sharing_problems),
    )


@contextmanager
def _store_problems(loaded: LoadedConfig, problems: list[ConfigProblem]) -> Iterator[None]:
    """Add the error about a file beside the shared key file to *problems*."""
    try:
        yield
    except FilterConfigError as unusable:
        problems.append(loaded.document.problem(("store", "keys_secret_file"), unusable.why))


def _store_plan(loaded: LoadedConfig, files: SecretReader, problems: list[ConfigProblem]) -> StorePlan | None:
    options = loaded.gateway.store
    if options is None:
        return None
    try:
        return plan_store(options, files.read)
    except (FilterConfigError, StoreConfigError) as unusable:
        at = unusable.path if isinstance(unusable, FilterConfigError) else (unusable.option,)
        problems.append(loaded.document.problem(("store", *at), unusable.why))
        return StorePlan(StoreSettings(options))


def _placeholder_clusters(found: ClusterSet) -> dict[str, Cluster]:
    """Return dummy clusters for the invalid ones, so that references to them cause no more errors."""
    return {name: Cluster(name, [Endpoint("127.0.0.1", 1)]) for name in found.unusable or ()}


def _digest(
    loaded: LoadedConfig, read: frozenset[FilesystemPath], *sources: TopologyFiles | FileSnapshot
) -> str:
    """Return one hash of the configuration files in *read*, or "" if one changed during the build.

    The empty digest matches no files, so the reloader builds the configuration again.
    """
    found = digest(read)
    try:
        is_same = FilesystemPath(loaded.document.file).read_bytes() == loaded.document.text.encode()
        is_same = is_same and all(source.is_current() for source in sources)
    except OSError:
        is_same = False
    return found if is_same else ""


def _listeners_tls(loaded: LoadedConfig, problems: list[ConfigProblem]) -> dict[str, ListenerTls]:
    contexts: dict[str, ListenerTls] = {}
    for index, listener in enumerate(loaded.gateway.listeners):
        if listener.tls is None:
            continue
        found = _tls(listener.tls, loaded, ("listeners", index, "tls"), problems)
        if found is not None:
            contexts[listener.name] = found
    return contexts


def _status_tls(loaded: LoadedConfig, problems: list[ConfigProblem]) -> ListenerTls | None:
    status = loaded.gateway.admin.status if loaded.gateway.admin else None
    return _tls(status.tls, loaded, ("admin", "status", "tls"), problems) if status else None


def _tls(
    model: TlsModel, loaded: LoadedConfig, path: Path, problems: list[ConfigProblem]
) -> ListenerTls | None:
    try:
        return ListenerTls(_tls_files(model))
    except TlsConfigError as unusable:
        problems.append(loaded.document.problem(path, str(unusable)))
        return None


def _tls_files(tls: TlsModel) -> ListenerFiles:
    return ListenerFiles(
        tuple(
            CertificateFiles(
                FilesystemPath(c.cert_path), FilesystemPath(c.key_path), tuple(c.server_names), c.default
            )
            for c in tls.certificates
        ),
        FilesystemPath(tls.client_ca.ca_path) if tls.client_ca else None,
        tls.client_cert_mode,
        _VERSIONS[tls.min_version],
    )


def _tls_paths(loaded: LoadedConfig, clusters: dict[str, ManagedCluster]) -> Iterator[FilesystemPath]:
    admin = loaded.gateway.admin
    models = [listener.tls for listener in loaded.gateway.listeners]
    for model in (*models, admin.status.tls if admin and admin.status else None):
        if model is None:
            continue
        files = _tls_files(model)
        for certificate in files.certificates:
            yield certificate.certificate
            yield certificate.key
        if files.client_ca is not None:
            yield files.client_ca
    for cluster in (*loaded.gateway.clusters, *(live.model for live in clusters.values())):
        yield from tls_files(cluster)
