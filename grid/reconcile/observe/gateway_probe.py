"""Probe site gateways over mTLS to verify their identity and read their /status.

The certificate must chain to the grid's CA, name the site and match one of its pins if it has any. Each
failure has its own reason, distinct from being unreachable.
"""

import asyncio
import functools
import hashlib
import logging
import ssl
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from cryptography import x509

from grid.contract.status import FULL_QUERY, MAX_STATUS_BYTES, GatewayStatus, StatusRejected, read_status
from grid.crd.network import GridNetwork
from grid.crd.site import GridSite
from grid.dial import dial
from grid.mesh.addresses import join, split, split_url
from grid.mesh.site_trust import ca_identity, revoked_by
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.periodic import PeriodicTasks
from grid.reconcile.observe.probe_schedule import TIMEOUT_S, ProbeSchedule, Verification
from grid.reconcile.observe.status_history import StatusHistory
from grid.reconcile.observed_state import CONNECTION_ERRORS, SiteProbe, TlsResult
from grid.scoring.health import HealthThresholds, ProbeResult, initial_health, record_probe
from grid.seal.chain import CaIdentity, has_name
from grid.seal.trust import LeafCertificate, parse_leaf
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
EVERY_S = 2.0
# One success verifies a site; three consecutive failures make it unreachable.
_THRESHOLDS = HealthThresholds(failures=3, successes=1)
# OpenSSL's X509_V_ERR codes (x509_vfy.h).
_VERIFY = {
    9: TlsResult.CERTIFICATE_NOT_YET_VALID,
    10: TlsResult.CERTIFICATE_EXPIRED,
    62: TlsResult.IDENTITY_MISMATCH,
}


class ProbeTarget(Frozen):
    """A gateway address that the operator probes over mutual TLS, and the identity that it must present.

    Attributes:
        name: The expected DNS name. If it is empty, host name verification is skipped.
        proves: True if this probe's result determines the site's phase. That holds for at most one target per
            site.
        gateway: The (namespace, name) of the gateway whose status is read at `path`, or None for a handshake
            only.
        ca: The CA and DNS name that the certificate must match, if there are no pins.
    """

    site: str
    host: str
    port: int
    name: str
    pins: tuple[str, ...]
    proves: bool = True
    path: str = ""
    gateway: tuple[str, str] | None = None
    ca: CaIdentity | None = None


# (site, gateway). The gateway is ("", "") for the site's gatewayEndpoint.
type TargetKey = tuple[str, tuple[str, str]]


def probe_targets(
    sites: Iterable[GridSite], networks: Iterable[GridNetwork], own: str, local_gateway: str = ""
) -> dict[TargetKey, ProbeTarget]:
    """Return the gateway and status addresses that the operator probes, by (site, gateway).

    Only sites that have pinned certificates or a CA, and are not revoked, are probed. A gateway endpoint also
    needs the TLS mode `Mutual` and, at another site, a server name. Another site without such an endpoint is
    verified at its first status endpoint instead.

    *own* is the local site's name, and *local_gateway* replaces the address of its gateway if set.
    """
    found: dict[TargetKey, ProbeTarget] = {}
    trusted: dict[str, tuple[tuple[str, ...], CaIdentity | None]] = {}
    networks = tuple(networks)
    for site in sites:
        name, trust, endpoint = site.metadata.name, site.spec.trust, site.endpoint
        ca = ca_identity(site, networks)
        pins = (trust.canonical_fingerprints or ()) if trust and not trust.cert_fingerprint else ()
        if not (ca or pins) or revoked_by(site, networks):
            continue
        trusted[name] = pins, ca
        if endpoint is None or endpoint.tls.mode != "Mutual":
            continue
        server_name = ca.dns_name if ca else endpoint.tls.server_name or ""
        # The local gateway is probed only for reachability, which needs no server name.
        wanted = site.spec.role != "edge" if name == own else bool(server_name)
        place = split(local_gateway if name == own and local_gateway else endpoint.address)
        if wanted and place is not None:
            found[name, ("", "")] = ProbeTarget(name, *place, server_name, pins, ca=ca)
    proved = {own, *(name for name, _ in found)}
    for network in networks:
        for ref in network.spec.gateway_refs:
            site_name, gateway = ref.local_site_name or network.metadata.name, (ref.namespace, ref.name)
            where = split_url(ref.status_endpoint or "")
            if where is not None and site_name in trusted:
                (host, port), path = where
                path = "/status" if path == "/" else path
                proves = site_name not in proved
                pins, ca = trusted[site_name]
                target = ProbeTarget(site_name, host, port, "", pins, proves, path, gateway, ca)
                found[site_name, gateway] = target
                proved.add(site_name)
    return found


@dataclass(slots=True)
class GatewayProber:
    """Probes gateways periodically. Results are keyed by site, and statuses by (namespace, gateway).

    gateways: each gateway's status from the last read.
    recent: each gateway's status combined from the last few reads.
    """

    identity: SiteIdentity
    now: Callable[[], float]
    on_change: Callable[[], None]
    random: Callable[[], float]
    every_s: float = EVERY_S
    site_probes: dict[str, SiteProbe] = field(default_factory=dict)
    gateways: dict[tuple[str, str], GatewayStatus] = field(default_factory=dict)
    recent: dict[tuple[str, str], GatewayStatus | None] = field(default_factory=dict)
    _histories: dict[TargetKey, StatusHistory] = field(default_factory=dict)
    _tasks: PeriodicTasks[TargetKey, ProbeTarget] = field(init=False)
    _schedule: ProbeSchedule = field(init=False)
    _verifications: dict[TargetKey, Verification] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._schedule = ProbeSchedule(self.identity, self.now, self.every_s)
        self._tasks = PeriodicTasks(self._probe, lambda _: self.every_s, self.random, self._schedule.sleep)

    def sync(self, group: asyncio.TaskGroup, wanted: Mapping[TargetKey, ProbeTarget]) -> None:
        """Probe exactly the *wanted* targets, and discard the results of removed or changed targets."""
        for key, old in self._tasks.plans().items():
            if wanted.get(key) != old:
                self._verifications.pop(key, None)
                if old.proves:
                    self.site_probes.pop(old.site, None)
                if old.gateway is not None:
                    self.gateways.pop(old.gateway, None)
                    self.recent.pop(old.gateway, None)
                    self._histories.pop(key, None)
        self._tasks.sync(group, wanted)

    def stop(self) -> None:
        """Stop probing and discard all results, which would be stale if this replica leads again."""
        self._tasks.stop()
        self._verifications.clear()
        self.site_probes.clear()
        self.gateways.clear()
        self.recent.clear()
        self._histories.clear()

    async def _check(self, key: TargetKey, target: ProbeTarget) -> tuple[TlsResult, GatewayStatus | None]:
        if target.gateway is not None:
            return await probe_gateway(target, self.identity)

        async def handshake(on_leaf: Callable[[bytes], None]) -> TlsResult:
            return (await probe_gateway(target, self.identity, on_leaf))[0]

        if key not in self._verifications:
            place = target.host, target.port, target.name or target.host
            bundle = target.ca.bundle if target.ca else ""
            self._verifications[key] = Verification(self._schedule, *place, self.random(), bundle)
        return await self._verifications[key].probe(handshake), None

    async def _probe(self, key: TargetKey, target: ProbeTarget) -> None:
        found, status = await self._check(key, target)
        known = self._summary(target)
        if target.proves:
            before, now = self.site_probes.get(target.site), self.now()
            verdict = ProbeResult.OK if found is TlsResult.VERIFIED else ProbeResult.NO_ANSWER
            health = record_probe(before.health if before else initial_health(now), verdict, _THRESHOLDS, now)
            connected = found not in CONNECTION_ERRORS or (before is not None and before.ever_connected)
            self.site_probes[target.site] = SiteProbe(found, health, now, connected)
        if target.gateway is not None:
            history = self._histories.setdefault(key, StatusHistory())
            self.recent[target.gateway] = history.add(status, self.now())
            if status is None:
                self.gateways.pop(target.gateway, None)
            else:
                self.gateways[target.gateway] = status
        if known != self._summary(target):
            self.on_change()

    def _summary(self, target: ProbeTarget) -> tuple[object, ...]:
        """Return the parts of a target's probe result and status whose change triggers a reconcile."""
        probe = self.site_probes.get(target.site) if target.proves else None
        status = self.gateways.get(target.gateway) if target.gateway else None
        loaded = (status.accepted, status.serving) if status else ()
        return (
            probe and (probe.found, probe.health.phase),
            *(each.digest if each else None for each in loaded),
            status and sum(each.candidates for each in status.covered),
        )


async def probe_gateway(
    target: ProbeTarget, identity: SiteIdentity, on_leaf: Callable[[bytes], None] = lambda _: None
) -> tuple[TlsResult, GatewayStatus | None]:
    """Perform one TLS handshake and return its result, with the gateway's status if requested and valid.

    *on_leaf* is called with the server's DER certificate.
    """
    try:
        context = identity.context(check_name=bool(target.name), bundle=target.ca.bundle if target.ca else "")
    except OSError, ValueError:
        return TlsResult.TRUST_MATERIAL_MISSING, None
    try:
        async with asyncio.timeout(TIMEOUT_S):
            name = target.name or target.host
            reader, writer = await asyncio.open_connection(
                **await dial(target.host, target.port), ssl=context, server_hostname=name
            )
            try:
                on_leaf(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
                return await _verify(target, reader, writer)
            finally:
                writer.close()
    except ssl.SSLCertVerificationError as error:
        return _VERIFY.get(error.verify_code, TlsResult.UNTRUSTED_ISSUER), None
    except ssl.SSLError:
        return TlsResult.TLS_PROTOCOL_ERROR, None
    except TimeoutError:
        return TlsResult.CONNECT_TIMEOUT, None
    except OSError, ValueError:
        return TlsResult.CONNECTION_FAILED, None


async def _verify(
    target: ProbeTarget, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> tuple[TlsResult, GatewayStatus | None]:
    leaf = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    if target.ca is not None:
        if leaf is None or not has_name(x509.load_der_x509_certificate(leaf), target.ca.dns_name):
            return TlsResult.IDENTITY_MISMATCH, None
    elif leaf is None or _fingerprint(leaf) not in target.pins:
        return TlsResult.PIN_MISMATCH, None
    elif _common_name(leaf) != target.site:
        return TlsResult.IDENTITY_MISMATCH, None
    return TlsResult.VERIFIED, await _status(target, reader, writer) if target.gateway else None


async def _status(
    target: ProbeTarget, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> GatewayStatus | None:
    """GET the gateway's status over the verified connection, or return None if that fails."""
    path = f"{target.path}{'&' if '?' in target.path else '?'}{FULL_QUERY}"
    writer.write(f"GET {path} HTTP/1.0\r\nHost: {join(target.host, target.port)}\r\n\r\n".encode())
    try:
        head = await reader.readuntil(b"\r\n\r\n")
        body = bytearray()
        while len(body) <= MAX_STATUS_BYTES and (chunk := await reader.read(16 * 1024)):
            body += chunk
        return read_status(bytes(body)) if b" 200 " in head.split(b"\r\n", 1)[0] else None
    except StatusRejected, asyncio.IncompleteReadError, asyncio.LimitOverrunError, OSError:
        return None


@functools.lru_cache(maxsize=4096)
def _common_name(der: bytes) -> str:
    """Return a certificate's common name, which ties it to one site. Cached: every probe calls it."""
    leaf = parse_leaf(ssl.DER_cert_to_PEM_cert(der).encode())
    return leaf.common_name if isinstance(leaf, LeafCertificate) else ""


def _fingerprint(der: bytes) -> str:
    return hashlib.sha256(der).hexdigest()
