"""Verify that a pinned CA vouches for a site's DNS name, whichever key the site has now.

Name constraints are enforced, so a site can hold a CA of its own that issues only its name.
"""

import functools
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.verification import Criticality, ExtensionPolicy, PolicyBuilder, Store

from grid.seal.grant import NO_GRANT, Grant, read_grant
from grid.seal.trust import CertificateRejection, parse_leaf
from praxis_frozen import Frozen

_MAX_CHAIN: Final = 4


class CaIdentity(Frozen):
    """The DNS name that a site's certificate must have, and the PEM `bundle` of CAs that may issue it."""

    bundle: str
    dns_name: str


@functools.lru_cache(maxsize=64)
def authorities(bundle: str) -> tuple[x509.Certificate, ...]:
    """Return a PEM bundle's certificates, or () if it is malformed, too large or may hold a private key."""
    pem = bundle.encode(errors="replace")
    if isinstance(parse_leaf(pem), CertificateRejection):
        return ()
    return tuple(x509.load_pem_x509_certificates(pem))


def bundle_der(bundle: str) -> bytes:
    return b"".join(each.public_bytes(Encoding.DER) for each in authorities(bundle))


def has_name(certificate: x509.Certificate, dns_name: str) -> bool:
    """Return whether *dns_name* is one of a certificate's alternative names.

    Wildcards do not match, because one certificate could then speak for every site.
    """
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return False
    return dns_name in (name.lower() for name in names.get_values_for_type(x509.DNSName))


@functools.lru_cache(maxsize=4096)
def trusted_until(pem: bytes, identity: CaIdentity) -> float:
    """Return the Unix time until which a PEM chain, leaf first, proves *identity*; 0 if it never does.

    The chain is checked as of the start of its validity, because a renewed certificate can arrive before our
    clock agrees.
    """
    return _path_end(_longest_lasting_path(pem, identity))


@functools.lru_cache(maxsize=4096)
def granted(pem: bytes, identity: CaIdentity) -> Grant:
    """Return the region, zone and labels that the CA granted in a PEM chain.

    They are read from the certificate that the CA itself signed, and are empty unless the chain proves
    *identity*.
    """
    below_ca = _longest_lasting_path(pem, identity)[:-1]
    return read_grant(below_ca[-1]) if below_ca else NO_GRANT


def _longest_lasting_path(pem: bytes, identity: CaIdentity) -> list[x509.Certificate]:
    if isinstance(parse_leaf(pem), CertificateRejection):
        return []
    chain = x509.load_pem_x509_certificates(pem)[:_MAX_CHAIN]
    if not has_name(chain[0], identity.dns_name):
        return []
    paths = [_path(chain, root) for root in authorities(identity.bundle)]
    return max(paths, key=_path_end, default=[])


def _path_end(path: list[x509.Certificate]) -> float:
    return min((each.not_valid_after_utc.timestamp() for each in path), default=0.0)


def _path(chain: list[x509.Certificate], root: x509.Certificate) -> list[x509.Certificate]:
    """Verify *chain* against the CA *root*, and return the certificates from the leaf to that CA.

    Returns an empty list if the chain is invalid.
    """
    try:
        start = max(each.not_valid_before_utc for each in (*chain, root))
        policy = PolicyBuilder().store(Store([root])).time(start)
        policy = policy.extension_policies(ca_policy=_ISSUERS, ee_policy=ExtensionPolicy.permit_all())
        return policy.build_client_verifier().verify(chain[0], chain[1:]).chain
    except Exception:  # noqa: BLE001 - any failure on untrusted bytes means an invalid chain
        return []


def _signs_certificates(_policy: object, _issuer: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.key_cert_sign:
        raise ValueError("the issuer may not sign certificates")


# What OpenSSL asks of an issuer. Private CAs often miss the library's default, the Web PKI's profile.
_ISSUERS: Final = (
    ExtensionPolicy.permit_all()
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, _signs_certificates)
    .may_be_present(x509.NameConstraints, Criticality.AGNOSTIC, None)
)
