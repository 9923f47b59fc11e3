"""Find when a site's certificate and its CA expire, and when to warn of that. No I/O."""

from collections.abc import Sequence
from typing import Final

from cryptography import x509

from praxis_frozen import Frozen

SITE: Final = "site"
CA: Final = "ca"
_DAY_S: Final = 86_400.0
# A CA's rotation involves every site, so it needs more notice.
_NOTICE_S: Final = {SITE: 30 * _DAY_S, CA: 90 * _DAY_S}


class Expiry(Frozen):
    """When a certificate expires and when to start warning of it, in Unix seconds.

    `certificate` is SITE or CA.
    """

    certificate: str
    at: float
    warn_at: float


def expiries(chain: Sequence[x509.Certificate], roots: Sequence[x509.Certificate]) -> tuple[Expiry, ...]:
    """Return when the leaf certificate of *chain* expires, and when the earliest of its CAs does.

    The CAs are the chain's intermediates and its root in *roots*. If there are none, only the leaf's expiry
    is returned.
    """
    found = [_expiry(SITE, chain[0])]
    issuers = list(chain[1:])
    signers = [root for root in roots if root.subject == chain[-1].issuer]
    if signers:
        issuers.append(max(signers, key=_end))
    if issuers:
        found.append(_expiry(CA, min(issuers, key=_end)))
    return tuple(found)


def _expiry(kind: str, certificate: x509.Certificate) -> Expiry:
    end = _end(certificate)
    lifetime_s = end - certificate.not_valid_before_utc.timestamp()
    # cert-manager renews when a third is left, so with a quarter left it has failed to.
    return Expiry(kind, end, end - min(_NOTICE_S[kind], lifetime_s / 4))


def _end(certificate: x509.Certificate) -> float:
    return certificate.not_valid_after_utc.timestamp()
