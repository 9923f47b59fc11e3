"""Generate the two Secrets that MetalLB's controller would otherwise write after its start."""

import base64
import secrets
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

_AUTHORITY = "cert"
_LIFETIME = timedelta(days=3650)
_BACKDATED = timedelta(hours=1)


def memberlist() -> dict[str, str]:
    """Return Secret data with the speakers' gossip key, in the controller's format: unpadded base64."""
    return _encoded({"secretkey": base64.b64encode(secrets.token_bytes(16)).rstrip(b"=")})


def webhook(host: str, now: float) -> dict[str, str]:
    """Return the data of the Secret for MetalLB's webhook: a new CA, and a server certificate for *host*.

    MetalLB's controller adopts them only if the CA has the DNS name `cert` and an RSA key in PKCS #1, and
    both last more than 90 days. It then writes the CA into the webhook configurations, and renews both as its
    own.
    """
    authority_key, key = (rsa.generate_private_key(65537, 2048) for _ in range(2))
    signs = x509.BasicConstraints(ca=True, path_length=0)
    serves = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    authority = _builder(_AUTHORITY, authority_key, now).add_extension(signs, critical=True)
    server = _builder(host, key, now).add_extension(serves, critical=False)
    return _encoded(
        {
            "ca.crt": authority.sign(authority_key, SHA256()).public_bytes(Encoding.PEM),
            "ca.key": _pem(authority_key),
            "tls.crt": server.sign(authority_key, SHA256()).public_bytes(Encoding.PEM),
            "tls.key": _pem(key),
        }
    )


def _builder(host: str, key: rsa.RSAPrivateKey, now: float) -> x509.CertificateBuilder:
    issued = datetime.fromtimestamp(now, UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(_name(host.partition(".")[0]))  # a whole host name may exceed a common name's 64 bytes
        .issuer_name(_name(_AUTHORITY))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(issued - _BACKDATED)
        .not_valid_after(issued + _LIFETIME)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _pem(key: rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())


def _encoded(files: dict[str, bytes]) -> dict[str, str]:
    return {name: base64.b64encode(content).decode() for name, content in files.items()}
