"""Turn a snapshot's conditions into a row for each site and model, with its first cause."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from grid.admin.certificates import key_id, pem
from grid.admin.status.snapshot import Snapshot
from grid.contract.overlay import Admission
from grid.crd.base import Condition
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.mesh.site_trust import ca_identity
from grid.seal.chain import CaIdentity, authorities, trusted_until

_NO_CONNECTION = ("ConnectionFailed", "ConnectTimeout")
_CA_ID_CHARACTERS = 8


class Verdict(NamedTuple):
    state: str
    cause: str = ""

    @property
    def is_wrong(self) -> bool:
        return self.state not in ("ok", "revoked", "drained")


_OK = Verdict("ok")
_UNSEEN = Verdict("pending", "the operator has recorded no status for it yet")


class Row(NamedTuple):
    """A site with its CA, or a model with its site."""

    name: str
    detail: str
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class Diagnosis:
    sites: list[Row]
    models: list[Row]
    problems: list[str]

    @property
    def is_sound(self) -> bool:
        return not self.problems and not any(row.verdict.is_wrong for row in (*self.sites, *self.models))


def diagnose(snapshot: Snapshot) -> Diagnosis:
    sites = [
        Row(site.metadata.name, _ca_of(site, snapshot.networks), _site_verdict(site))
        for site in snapshot.sites
    ]
    down = {row.name for row in sites if row.verdict.state == "down"}
    models = []
    for row in _model_rows(snapshot):
        if row.detail in down and not row.verdict.is_wrong:
            models.append(row._replace(verdict=Verdict("down", f"see the site {row.detail}")))
        else:
            models.append(row)
    problems = list(snapshot.problems)
    for network in snapshot.networks:
        causes = _network_causes(network)
        problems += [f"GridNetwork {network.metadata.name}: {cause}" for cause in causes]
    return Diagnosis(sorted(sites), sorted(models), list(dict.fromkeys(problems)))


def _failing(conditions: Iterable[Condition]) -> dict[str, str]:
    """Return the cause of each false condition, by its type."""
    return {each.type: each.message or each.reason for each in conditions if each.status == "False"}


def _site_verdict(site: GridSite) -> Verdict:
    status = site.status
    if status is None:
        return _UNSEEN
    failing = _failing(status.conditions)
    if status.reason == "Revoked":
        return Verdict("revoked", failing.get("Ready", ""))
    if status.reason == "AwaitingAddress":  # an edge, which has no gateway to probe
        failing.pop("Ready", None)
    if status.reason in _NO_CONNECTION:
        return Verdict("down", _connection_cause(site, status.conditions))
    for kind in ("GatewayReachable", "Ready"):
        if kind in failing:
            return Verdict("down", failing[kind])
    return Verdict("degraded", next(iter(failing.values()))) if failing else _OK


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
    """Name the CA that vouches for the site's certificate, and say if the bundle has a newer one."""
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


def _model_rows(snapshot: Snapshot) -> Iterator[Row]:
    """Yield the site's own models, and then the others that its gateways can use."""
    is_open: dict[tuple[str, str], bool] = {}
    for candidate in snapshot.candidates:
        key = (candidate.name, candidate.site)
        is_open[key] = is_open.get(key, False) or candidate.admission is Admission.NEW_AND_EXISTING
    with_last_resort = {each.metadata.name for each in snapshot.networks if _opens_last_resort(each)}
    own = set()
    for provider in snapshot.providers:
        spec = provider.spec
        sites = provider.status.matching_sites if provider.status else ()
        names = [each.name for group in (spec.models, spec.tools, spec.agents) for each in group or ()]
        for site in sites or ("-",):
            for name in names or [provider.metadata.name]:
                own.add((name, site))
                can_serve = is_open.get((name, site), False) or spec.grid_network_ref in with_last_resort
                yield Row(name, site, _provider_verdict(provider, serves_without_metrics=can_serve))
    for name, site in is_open.keys() - own:
        standby = Verdict("ok", f"takes no new sessions now; `grid-admin status` at {site} says why")
        yield Row(name, site, _OK if is_open[name, site] else standby)


def _opens_last_resort(network: GridNetwork) -> bool:
    policy = network.spec.admission_policy
    return policy is not None and policy.last_resort == "healthy"


def _provider_verdict(provider: InferenceProvider, *, serves_without_metrics: bool) -> Verdict:
    status = provider.status
    if status is None:
        return _UNSEEN
    failing = _failing(status.conditions)
    reason = status.admission.reason if status.admission else ""
    if reason in ("draining", "drained"):
        return Verdict("drained", failing.get("OpenToNewWork", ""))
    for kind, state in (("Ready", "down"), ("ModelsListed", "degraded"), ("SpecHonoured", "degraded")):
        if kind in failing:
            return Verdict(state, failing[kind])
    if not failing:
        return _OK
    cause = next(iter(failing.values()))
    if serves_without_metrics or reason == "overloaded":
        return Verdict("ok", f"serves while no other server is open: {cause}")
    return Verdict("degraded", cause)


def _network_causes(network: GridNetwork) -> Iterator[str]:
    if network.status is None:
        yield _UNSEEN.cause
        return
    failing = _failing(network.status.conditions)
    failing.pop("PeersKnown", None)  # a grid's first site is alone
    yield from failing.values()
    yield from (
        f"gateway {each.gateway_name}: {each.message}"
        for each in network.status.overlay_status
        if each.message
    )
