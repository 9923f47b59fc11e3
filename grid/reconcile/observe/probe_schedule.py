"""Decide when a gateway probe runs, and whether it needs a full TLS handshake.

Every probe opens a new connection and reads the gateway's certificates, so it sees what a new client would. A
held connection would miss a reloaded certificate, a new address and a listener that stopped accepting. The
rest of the handshake is skipped for up to five minutes, while the certificates on both sides stay the same.
"""

import asyncio
import math
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from cryptography import x509

from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.tls_hello import Chain, presented_chain
from grid.reconcile.observed_state import TlsResult
from grid.seal.chain import authorities

TIMEOUT_S = 5.0
REVERIFY_S = 300.0
"""The most seconds between full TLS handshakes with a gateway whose certificates are unchanged."""
_SLOTS = 8
_HANDSHAKE_GAP_S = 0.002

type Handshake = Callable[[Callable[[bytes], None]], Awaitable[TlsResult]]
"""A function that does a full TLS handshake with a gateway, and gives its callback the DER leaf."""


@dataclass(slots=True)
class ProbeSchedule:
    """The timing and the local TLS context that all gateway probes share. `now` returns Unix seconds."""

    identity: SiteIdentity
    now: Callable[[], float]
    every_s: float
    _turnstile: asyncio.Lock = field(default_factory=asyncio.Lock)
    _context: tuple[int, ssl.SSLContext | None] = (-1, None)

    async def sleep(self, seconds: float) -> None:
        """Sleep for at most *seconds*, rounding the wake-up time down to an eighth of the probe interval.

        Probes then wake in batches, which halves the CPU that they need.
        """
        now, slot_s = asyncio.get_running_loop().time(), self.every_s / _SLOTS
        await asyncio.sleep(math.floor((now + seconds) / slot_s) * slot_s - now)

    async def wait_for_turn(self) -> None:
        """Wait until this probe may start its handshake, at least 2 ms after the previous one.

        Handshakes would all time out if a thousand competed for the CPU.
        """
        async with self._turnstile:
            await asyncio.sleep(_HANDSHAKE_GAP_S)

    def context(self) -> ssl.SSLContext | None:
        """Return the local TLS context, or None if its files are unusable.

        The files are checked at most eight times per probe interval.

        The object changes when the local certificate or CA does.
        """
        slot = round(asyncio.get_running_loop().time() * _SLOTS / self.every_s)
        if self._context[0] != slot:
            try:
                self._context = slot, self.identity.context(check_name=True)
            except OSError, ValueError:
                self._context = slot, None
        return self._context[1]


@dataclass(slots=True)
class Verification:
    """Probes one gateway, and skips the full TLS handshake while its certificates stay the same.

    A gateway with new pins needs a new instance.

    Attributes:
        phase: A number from 0 to 1, which spreads the periodic handshakes of all gateways over REVERIFY_S.
        bundle: The PEM of the CAs to trust instead of the local one, if any.
    """

    schedule: ProbeSchedule
    host: str
    port: int
    server_name: str
    phase: float
    bundle: str = ""
    _chain: Chain = ()
    _context: ssl.SSLContext | None = None
    _until: float = -math.inf
    _handshake_until: float = -math.inf

    async def probe(self, handshake: Handshake) -> TlsResult:
        """Check that the gateway is reachable and presents a trusted certificate, and return the result.

        If the gateway shows the certificate chain that was recently verified, that is enough. Otherwise
        *handshake* does a full TLS handshake. After any failure, only a full handshake verifies the gateway
        again.
        """
        verified, self._chain = self._chain, ()
        context, chain = self.schedule.context(), None
        if verified and context is self._context and self.schedule.now() < self._until:
            chain = await self._read_chain()
            if isinstance(chain, TlsResult):
                return chain
            if chain == verified:
                self._chain = verified
                return TlsResult.VERIFIED
        leaves: list[bytes] = []
        await self.schedule.wait_for_turn()
        found = await handshake(leaves.append)
        if found is TlsResult.VERIFIED and context and self.schedule.now() >= self._handshake_until:
            self._remember(await self._read_chain() if chain is None else chain, leaves[0], context)
        return found

    async def _read_chain(self) -> Chain | TlsResult:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await presented_chain(self.host, self.port, self.server_name)
        except TimeoutError:
            return TlsResult.CONNECT_TIMEOUT
        except OSError, ValueError:
            return TlsResult.CONNECTION_FAILED

    def _remember(self, chain: Chain | TlsResult, leaf: bytes, context: ssl.SSLContext) -> None:
        now = self.schedule.now()
        due = now + REVERIFY_S - (now - self.phase * REVERIFY_S) % REVERIFY_S
        if isinstance(chain, TlsResult) or chain[:1] != (leaf,):
            # The chain cannot be compared: the gateway requires TLS 1.3, which encrypts certificates, or its
            # replicas have different ones. Every probe does a full handshake until the next periodic check.
            self._handshake_until = due
            return
        expiries = [
            *map(_expiry, (*chain, *context.get_ca_certs(binary_form=True))),
            *(each.not_valid_after_utc.timestamp() for each in authorities(self.bundle)),
        ]
        self._chain, self._context = chain, context
        self._until = min([due, *(at for at in expiries if at > now - TIMEOUT_S)])


def _expiry(der: bytes) -> float:
    try:
        return x509.load_der_x509_certificate(der).not_valid_after_utc.timestamp()
    except ValueError, x509.InvalidVersion:
        return math.inf
