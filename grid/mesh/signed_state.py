"""Sign this site's gossiped state, and verify the state that other sites gossip. No I/O.

The state payload's seventh field is `[gateway, metadata, signature]`, which older operators ignore and relay.
It repeats the separately gossiped gateway and metadata, so one signature covers everything that affects
routing. The signature also covers the grid id, origin and revision, so old state cannot be republished as
new.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import msgspec
from msgspec import msgpack

from grid.crd.network import GridNetwork, NetworkTrust
from grid.crd.site import GridSite
from grid.mesh.model import SignatureResult
from grid.mesh.site_trust import ca_identity, named_identity, revoked_by
from grid.seal.chain import CaIdentity, granted, trusted_until
from grid.seal.grant import Grant
from grid.seal.signature import SigningKey, verify_signature
from grid.seal.trust import LeafCertificate, parse_leaf, verify
from grid.swim.messages import FactReceived, Lane
from praxis_frozen import Frozen

SIGNED_CONDITION: Final = "StateSigned"
"""The type of the GridSite condition that records whether a site's gossip is signed.

Through it, a restarted operator knows that the site has signed before.
"""
_CONTEXT: Final = "praxis-grid-state-v1"
_SIGNATURE_FIELD: Final = 6
_KEPT_CERTIFICATES: Final = 4
_MUST_SIGN: Final = frozenset({SignatureResult.VERIFIED, SignatureResult.REJECTED})
_fields = msgpack.Decoder(list[msgspec.Raw])
_signature = msgpack.Decoder(tuple[bytes, bytes, bytes])


def sign_state(
    lanes: Mapping[Lane, bytes], key: SigningKey, grid_id: str, origin: str, revision: int
) -> bytes:
    """Return this site's state payload, with a signature that also covers its gateway and metadata.

    *lanes* holds those three payloads.
    """
    fields, gateway, metadata = _fields.decode(lanes[Lane.STATE]), lanes[Lane.GATEWAY], lanes[Lane.METADATA]
    signature = key.sign(msgpack.encode((_CONTEXT, grid_id, origin, revision, fields, gateway, metadata)))
    fields.insert(_SIGNATURE_FIELD, msgspec.Raw(msgpack.encode((gateway, metadata, signature))))
    return msgpack.encode(fields)


def verify_state(
    state: FactReceived, certificates: Iterable[bytes], grid_id: str
) -> dict[Lane, FactReceived]:
    """Verify the signature on a site's gossiped state, and return the values that the signature covers.

    These are the state, gateway address and metadata, keyed by their kind (lane). The result is empty if none
    of *certificates* verifies the signature.
    """
    try:
        fields = _fields.decode(state.payload)
        gateway, metadata, signature = _signature.decode(fields.pop(_SIGNATURE_FIELD))
    except msgspec.DecodeError, IndexError, RecursionError:
        return {}
    message = msgpack.encode((_CONTEXT, grid_id, state.origin, state.revision, fields, gateway, metadata))
    if not any(verify_signature(certificate, signature, message) for certificate in certificates):
        return {}
    payloads = {Lane.GATEWAY: gateway, Lane.METADATA: metadata, Lane.STATE: state.payload}
    return {lane: replace(state, lane=lane, payload=payload) for lane, payload in payloads.items()}


class SignaturePolicy(Frozen):
    """How a site's gossip is verified: by its pins or CA identity, and whether it must be signed.

    If `required` is None, signatures become mandatory once the site has signed.
    """

    pins: tuple[str, ...] = ()
    required: bool | None = False
    identity: CaIdentity | None = None

    def trusts(self, site: str, certificate: bytes, now: float) -> bool:
        if self.identity is not None:
            return now < trusted_until(certificate, self.identity)
        leaf = parse_leaf(certificate) if self.pins else None
        return isinstance(leaf, LeafCertificate) and verify(site, leaf, self.pins) is None


UNPINNED: Final = SignaturePolicy()
REVOKED: Final = SignaturePolicy(required=True)


def undeclared_policy(name: str, trust: NetworkTrust | None) -> SignaturePolicy:
    """Return how to verify the gossip of a site that has no GridSite resource.

    If the network has a CA in *trust*, the site must sign with a certificate from it. Otherwise its gossip is
    accepted unsigned.
    """
    return UNPINNED if trust is None else SignaturePolicy(required=True, identity=named_identity(name, trust))


def signature_policy(site: GridSite, networks: tuple[GridNetwork, ...] = ()) -> SignaturePolicy:
    """Return which certificates may sign a site's gossip, and whether the site must sign.

    That follows from the GridSite's pins, its networks' CA and revocations, and its stored StateSigned
    condition.
    """
    trust = site.spec.trust
    if revoked_by(site, networks):
        return REVOKED
    if identity := ca_identity(site, networks):
        return SignaturePolicy(required=trust is None or trust.signatures != "Optional", identity=identity)
    if trust is None or trust.canonical_fingerprints is None:
        return UNPINNED
    if trust.signatures is not None:
        return SignaturePolicy(trust.canonical_fingerprints, trust.signatures == "Required")
    conditions = site.status.conditions if site.status else ()
    has_signed = any(each.type == SIGNED_CONDITION and each.reason in _MUST_SIGN for each in conditions)
    return SignaturePolicy(trust.canonical_fingerprints, has_signed or None)


@dataclass(slots=True)
class OriginVerifier:
    """Verifies the signatures on one site's gossiped values (facts), and decides which to accept.

    It keeps the latest facts, because the site's state, certificate and pins arrive in any order.

    Attributes:
        received: The latest fact of each kind (lane), verified or not.
        accepted: The facts in use. If a newer state is rejected, they stay in use while their certificate is
            trusted.
        result: The result of verifying the latest state, or None before the first.
        received_at, accepted_at: When the state in `received` and in `accepted` was published.
    """

    grid_id: str
    received: dict[Lane, FactReceived] = field(default_factory=dict)
    accepted: dict[Lane, FactReceived] = field(default_factory=dict)
    result: SignatureResult | None = None
    received_at: float = 0.0
    accepted_at: float = 0.0
    _certificates: list[bytes] = field(default_factory=list)
    _policy: SignaturePolicy = UNPINNED

    def update(self, policy: SignaturePolicy, now: float) -> None:
        """Verify the site's latest gossip under *policy*, and update `accepted` and `result`."""
        self._update_certificates(policy, now)
        must_sign = policy.required
        if must_sign is None:
            must_sign = self.result in _MUST_SIGN
        signed = self._verify(self.received)
        if signed:
            result = SignatureResult.VERIFIED
            self.accepted = signed
            self.accepted_at = self.received_at
        elif must_sign:
            result = SignatureResult.REJECTED
            # The earlier state stays in use only while its certificate is still trusted.
            self.accepted = self._verify(self.accepted)
        else:
            result = SignatureResult.UNSIGNED
            self.accepted = dict(self.received)
            self.accepted_at = self.received_at
        if Lane.CERT in self.received:
            self.accepted[Lane.CERT] = self.received[Lane.CERT]
        if Lane.STATE in self.received:
            self.result = result

    def grant(self) -> Grant | None:
        """Return the region, zone and labels in the trusted certificate that the site gossiped last.

        Returns None if the site is not identified by a CA, or has gossiped no trusted certificate.
        """
        identity = self._policy.identity
        if identity is None or not self._certificates:
            return None
        return granted(self._certificates[0], identity)

    def _verify(self, facts: Mapping[Lane, FactReceived]) -> dict[Lane, FactReceived]:
        state = facts.get(Lane.STATE)
        return verify_state(state, self._certificates, self.grid_id) if state else {}

    def _update_certificates(self, policy: SignaturePolicy, now: float) -> None:
        """Update the site's last four gossiped certificates, and drop those that *policy* does not trust."""
        if (fact := self.received.get(Lane.CERT)) is None:
            return
        known = self._certificates
        # Certificates that a CA vouches for expire, so they are checked on every update. Pinned ones do not
        # expire, and need checking only when the policy changes.
        if policy.identity is not None or policy != self._policy:
            known = [pem for pem in known if policy.trusts(fact.origin, pem, now)]
        if fact.payload not in known and policy.trusts(fact.origin, fact.payload, now):
            known = [fact.payload, *known][:_KEPT_CERTIFICATES]
        self._certificates, self._policy = known, policy
