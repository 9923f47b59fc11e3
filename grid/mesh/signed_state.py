"""Sign a site's gossiped state, and select the facts of other sites that their pins allow. No I/O.

The state payload's seventh field is `[gateway, metadata, signature]`, which older operators ignore and relay.
It repeats those two lanes, so one signature covers everything that affects routing. The signature also covers
the grid id, origin and revision, so old state cannot be republished as new.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import msgspec
from msgspec import msgpack

from grid.crd.site import GridSite
from grid.mesh.model import SignatureResult
from grid.seal.signature import SigningKey, verify_signature
from grid.seal.trust import LeafCertificate, parse_leaf, verify
from grid.swim.messages import FactReceived, Lane

SIGNED_CONDITION: Final = "StateSigned"
"""The GridSite condition that remembers, across restarts, that a site signs."""
_CONTEXT: Final = "praxis-grid-state-v1"
_SIGNATURE_FIELD: Final = 6
_MUST_SIGN: Final = frozenset({SignatureResult.VERIFIED, SignatureResult.REJECTED})
_fields = msgpack.Decoder(list[msgspec.Raw])
_signature = msgpack.Decoder(tuple[bytes, bytes, bytes])


def sign_state(
    lanes: Mapping[Lane, bytes], key: SigningKey, grid_id: str, origin: str, revision: int
) -> bytes:
    """Return the state lane's payload with a signature."""
    fields, gateway, metadata = _fields.decode(lanes[Lane.STATE]), lanes[Lane.GATEWAY], lanes[Lane.METADATA]
    signature = key.sign(msgpack.encode((_CONTEXT, grid_id, origin, revision, fields, gateway, metadata)))
    fields.insert(_SIGNATURE_FIELD, msgspec.Raw(msgpack.encode((gateway, metadata, signature))))
    return msgpack.encode(fields)


def verify_state(
    state: FactReceived, certificates: Iterable[bytes], grid_id: str
) -> dict[Lane, FactReceived]:
    """Return the facts that a state's signature covers, or nothing if no certificate verifies it."""
    try:
        fields = _fields.decode(state.payload)
        gateway, metadata, signature = _signature.decode(fields.pop(_SIGNATURE_FIELD))
    except (msgspec.DecodeError, IndexError, RecursionError):
        return {}
    message = msgpack.encode((_CONTEXT, grid_id, state.origin, state.revision, fields, gateway, metadata))
    if not any(verify_signature(certificate, signature, message) for certificate in certificates):
        return {}
    payloads = {Lane.GATEWAY: gateway, Lane.METADATA: metadata, Lane.STATE: state.payload}
    return {lane: replace(state, lane=lane, payload=payload) for lane, payload in payloads.items()}


@dataclass(frozen=True, slots=True)
class SignaturePolicy:
    """A site's pins, and whether it must sign. If `required` is None, it must once it has signed."""

    pins: tuple[str, ...] = ()
    required: bool | None = False


UNPINNED: Final = SignaturePolicy()


def signature_policy(site: GridSite) -> SignaturePolicy:
    """Derive a site's policy from its spec and its stored StateSigned condition."""
    trust = site.spec.trust
    if trust is None or trust.canonical_fingerprints is None:
        return UNPINNED
    if trust.signatures is not None:
        return SignaturePolicy(trust.canonical_fingerprints, trust.signatures == "Required")
    conditions = site.status.conditions if site.status else ()
    has_signed = any(each.type == SIGNED_CONDITION and each.reason in _MUST_SIGN for each in conditions)
    return SignaturePolicy(trust.canonical_fingerprints, has_signed or None)


@dataclass(slots=True)
class OriginVerifier:
    """Holds one site's latest facts, because its state, certificate and pins arrive in any order.

    received: the latest fact on each lane, whoever sent it.
    accepted: the facts in use. They outlast a rejected state.
    result: that of the latest state; None before the first.
    received_at, accepted_at: when the state in `received` and in `accepted` was published.
    """

    grid_id: str
    received: dict[Lane, FactReceived] = field(default_factory=dict)
    accepted: dict[Lane, FactReceived] = field(default_factory=dict)
    result: SignatureResult | None = None
    received_at: float = 0.0
    accepted_at: float = 0.0
    _certificates: dict[str, bytes] = field(default_factory=dict)

    def update(self, policy: SignaturePolicy) -> None:
        """Recompute `accepted` and `result` after a new fact or policy."""
        self._update_certificates(policy.pins)
        required = self.result in _MUST_SIGN if policy.required is None else policy.required
        if signed := self._verify(self.received):
            result, self.accepted, self.accepted_at = SignatureResult.VERIFIED, signed, self.received_at
        elif required:
            result, self.accepted = SignatureResult.REJECTED, self._verify(self.accepted)
        else:
            result, self.accepted, self.accepted_at = (
                SignatureResult.UNSIGNED,
                dict(self.received),
                self.received_at,
            )
        if Lane.CERT in self.received:
            self.accepted[Lane.CERT] = self.received[Lane.CERT]
        if Lane.STATE in self.received:
            self.result = result

    def _verify(self, facts: Mapping[Lane, FactReceived]) -> dict[Lane, FactReceived]:
        state = facts.get(Lane.STATE)
        return verify_state(state, self._certificates.values(), self.grid_id) if state else {}

    def _update_certificates(self, pins: tuple[str, ...]) -> None:
        """Keep each gossiped certificate for as long as it is pinned."""
        self._certificates = {pin: pem for pin, pem in self._certificates.items() if pin in pins}
        fact = self.received.get(Lane.CERT)
        if pins and fact is not None and fact.payload not in self._certificates.values():
            leaf = parse_leaf(fact.payload)
            if isinstance(leaf, LeafCertificate) and verify(fact.origin, leaf, pins) is None:
                self._certificates[leaf.fingerprint] = fact.payload
