"""Turn a status snapshot into table rows: each site's and model's state, and the cause of any fault."""

from collections.abc import Iterable, Iterator

from grid.admin.certificates import key_id, pem
from grid.admin.status.models import model_rows
from grid.admin.status.rows import OK, UNSEEN, ModelRow, SiteRow, Verdict, false_conditions
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.contract.names import backend_cluster
from grid.contract.status import NotReady
from grid.crd.base import Condition
from grid.crd.declared_prices import missing_cache_price
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.mesh.site_trust import ca_identity
from grid.seal.chain import CaIdentity, authorities, trusted_until
from praxis_frozen import Frozen

_NO_CONNECTION = ("ConnectionFailed", "ConnectTimeout")
_CA_ID_CHARACTERS = 8


class Diagnosis(Frozen):
    sites: list[SiteRow]
    models: list[ModelRow]
    problems: list[str]

    @property
    def is_sound(self) -> bool:
        verdicts = [row.verdict for row in self.sites] + [row.verdict for row in self.models]
        return not self.problems and not any(verdict.is_wrong for verdict in verdicts)


def diagnose(snapshot: Snapshot) -> Diagnosis:
    sites = [
        SiteRow(site.metadata.name, _ca_of(site, snapshot.networks), _site_verdict(site))
        for site in snapshot.sites
    ]
    models = set(model_rows(snapshot, {row.name: row.verdict for row in sites}))
    problems = list(snapshot.problems)
    for gateway in snapshot.gateways:
        problems += _gateway_problems(gateway, models)
    for provider in snapshot.providers:
        problems += _miscounted_caps(provider, snapshot)
    for network in snapshot.networks:
        causes = _network_causes(network)
        problems += [f"GridNetwork {network.metadata.name}: {cause}" for cause in causes]
    return Diagnosis(sorted(sites), sorted(models), list(dict.fromkeys(problems)))


def _miscounted_caps(provider: InferenceProvider, snapshot: Snapshot) -> Iterator[str]:
    """Yield a message for each model that is served under the provider's cap without a cache price."""
    spec, name = provider.spec, provider.metadata.name
    if spec.spending is None or not spec.spending.has_cap:
        return
    discovered = provider.status.discovered_models if provider.status else None
    sent_names = {each: each for each in discovered or ()} | {
        each.name: each.model or each.name for each in spec.models
    }
    for model, sent in sent_names.items():
        why = missing_cache_price(provider, model, snapshot.renames.get((backend_cluster(name), model), sent))
        if why:
            yield f"InferenceProvider {name}: {why}"


def _gateway_problems(gateway: GatewayView, models: Iterable[ModelRow]) -> Iterator[str]:
    report = gateway.report
    if report is None:
        return
    if not report.answers:
        yield f"the {gateway.name} gateway is not running: {gateway.if_silent}"
    elif report.obstacles:
        yield f"the {gateway.name} gateway is not ready: {'; '.join(report.obstacles)}"
    elif NotReady.DRAINING in report.not_ready:
        yield f"the {gateway.name} gateway is not ready: draining; `DELETE /drain` at its admin port ends it"
    elif report.missing_routes:
        yield f"the {gateway.name} gateway is not ready: it cannot route all of its required_models"
    elif report.not_ready and not any(
        row.verdict.state == "drained" or row.verdict.is_wrong for row in models
    ):
        yield f"the {gateway.name} gateway is not ready: it has no model to route (no_coverage)"


def _site_verdict(site: GridSite) -> Verdict:
    status = site.status
    if status is None:
        return UNSEEN
    failing = false_conditions(status.conditions)
    if status.reason == "Revoked":
        return Verdict("revoked", failing.get("Ready", ""))
    # A site that runs only an edge has no provider gateway to probe, so it is not down for lacking an
    # address.
    if status.reason == "AwaitingAddress":
        failing.pop("Ready", None)
    if status.reason in _NO_CONNECTION:
        return Verdict("down", _connection_cause(site, status.conditions))
    for kind in ("GatewayReachable", "Ready"):
        if kind in failing:
            return Verdict("down", failing[kind])
    return Verdict("degraded", next(iter(failing.values()))) if failing else OK


def _connection_cause(site: GridSite, conditions: Iterable[Condition]) -> str:
    gateway = f"its gateway at {site.endpoint.address}" if site.endpoint else "its gateway"
    gossip = next((each.reason for each in conditions if each.type == "MemberAlive"), None)
    if gossip is None:
        return f"{gateway} does not answer"
    if gossip == "Alive":
        advice = "check the firewall, and that the site and its gateway run"
        return f"its operator is still listed as alive, but {gateway} does not answer: {advice}"
    return f"the site is stopped or cut off: neither its operator nor {gateway} answers"


def _ca_of(site: GridSite, networks: list[GridNetwork]) -> str:
    """Return the short ID of the CA that signed a site's certificate, with `(old)` if there is a newer CA.

    Returns `untrusted` if no CA of the bundle signed it, and `-` if the certificate or bundle is unknown.
    """
    identity = ca_identity(site, networks)
    chain = site.status.public_cert_pem if site.status else None
    if identity is None or not chain:
        return "-"
    oldest_first = sorted(authorities(identity.bundle), key=lambda ca: ca.not_valid_before_utc)
    for ca in reversed(oldest_first):
        if trusted_until(chain.encode(), CaIdentity(pem(ca).decode(), identity.dns_name)):
            name = key_id(ca)[:_CA_ID_CHARACTERS]
            return name if ca is oldest_first[-1] else f"{name} (old)"
    return "untrusted"


def _network_causes(network: GridNetwork) -> Iterator[str]:
    if network.status is None:
        yield UNSEEN.cause
        return
    failing = false_conditions(network.status.conditions)
    # A grid's first site has no peers yet, which is not a fault.
    failing.pop("PeersKnown", None)
    yield from failing.values()
    yield from (
        f"gateway {each.gateway_name}: {each.message}"
        for each in network.status.overlay_status
        if each.message
    )
