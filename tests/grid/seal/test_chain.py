"""Which issuers can vouch for a site's name, and for how long."""

from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from grid.seal.chain import CaIdentity, trusted_until

EAST = "east.grid.internal"
START, EARLY, LATE = (datetime(year, 1, 1, tzinfo=UTC) for year in (2020, 2030, 2040))
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "site", "leaf")}
IS_CA = x509.BasicConstraints(ca=True, path_length=None)


def issue(issuer, subject, end, *extensions):
    names = [x509.Name.from_rfc4514_string(f"CN={name}") for name in (issuer, subject)]
    builder = x509.CertificateBuilder(*names, KEYS[subject].public_key(), 1)
    builder = builder.not_valid_before(START).not_valid_after(end)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(KEYS[issuer], SHA256()).public_bytes(Encoding.PEM)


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
    identity = CaIdentity(issue("root", "root", LATE, IS_CA).decode(), EAST)
    leaf = issue("site", "leaf", LATE, x509.SubjectAlternativeName([x509.DNSName(EAST)]))
    chain = leaf + issue("root", "site", EARLY, *extensions)
    assert trusted_until(chain, identity) == (EARLY.timestamp() if is_trusted else 0)
