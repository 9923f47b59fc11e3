"""Which issuers can vouch for a site's name, and for how long."""

from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from grid.mesh.signed_state import OriginVerifier, SignaturePolicy
from grid.seal.chain import CaIdentity, trusted_until
from grid.seal.grant import DESCRIPTION, Grant
from grid.swim.messages import FactReceived, Lane

EAST = "east.grid.internal"
START, EARLY, LATE = (datetime(year, 1, 1, tzinfo=UTC) for year in (2020, 2030, 2040))
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "site", "leaf")}
IS_CA = x509.BasicConstraints(ca=True, path_length=None)
NAMED_EAST = x509.SubjectAlternativeName([x509.DNSName(EAST)])


def subject_of(name):
    """Each certificate claims the region of its own name."""
    return x509.Name([x509.NameAttribute(DESCRIPTION, Grant(name).uri())])


def issue(issuer, subject, end, *extensions):
    names = [subject_of(name) for name in (issuer, subject)]
    builder = x509.CertificateBuilder(*names, KEYS[subject].public_key(), 1)
    builder = builder.not_valid_before(START).not_valid_after(end)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(KEYS[issuer], SHA256()).public_bytes(Encoding.PEM)


IDENTITY = CaIdentity(issue("root", "root", LATE, IS_CA).decode(), EAST)


def key_usage(*, key_cert_sign):
    return x509.KeyUsage(*[False] * 5, key_cert_sign, crl_sign=True, encipher_only=False, decipher_only=False)


@pytest.mark.parametrize(
    ("extensions", "is_trusted"),
    [
        pytest.param([IS_CA], True, id="a CA"),
        pytest.param([IS_CA, key_usage(key_cert_sign=True)], True, id="it may sign certificates"),
        pytest.param([IS_CA, key_usage(key_cert_sign=False)], False, id="it may sign only revocations"),
        pytest.param([key_usage(key_cert_sign=True)], False, id="no CA"),
    ],
)
def test_an_issuer_that_may_sign_certificates_vouches_until_it_expires(extensions, is_trusted):
    leaf = issue("site", "leaf", LATE, NAMED_EAST)
    chain = leaf + issue("root", "site", EARLY, *extensions)
    assert trusted_until(chain, IDENTITY) == (EARLY.timestamp() if is_trusted else 0)


@pytest.mark.parametrize("name", ["", "*.grid.internal", "west.grid.internal"])
def test_a_certificate_without_the_sites_own_name_proves_nothing(name):
    names = [x509.SubjectAlternativeName([x509.DNSName(name)])] if name else []
    assert trusted_until(issue("root", "leaf", LATE, *names), IDENTITY) == 0


def test_a_site_has_the_grant_that_the_ca_signed_until_its_certificate_expires():
    chain = issue("site", "leaf", LATE, NAMED_EAST) + issue("root", "site", EARLY, IS_CA)
    verifier = OriginVerifier("grid", {Lane.CERT: FactReceived(Lane.CERT, "east", 1, chain, changed=True)})
    policy = SignaturePolicy(required=True, identity=IDENTITY)
    for now, grant in [(EARLY.timestamp() - 1, Grant("site")), (EARLY.timestamp(), None)]:
        verifier.update(policy, now)
        assert verifier.grant() == grant
