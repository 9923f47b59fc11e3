"""Test CAs and leaf certificates, as files and SSL contexts."""

import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

_LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
# Python 3.13 and later verify strictly, which needs this and the key identifiers.
_SIGNS_CERTIFICATES = x509.KeyUsage(
    *[False] * 5, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False
)


@dataclass(frozen=True)
class Leaf:
    """certificate, key: PEM files. der: the leaf's DER."""

    certificate: Path
    key: Path
    der: bytes


class Authority:
    """A CA whose files lie in *folder*. A plain one has no key usage, like that of `openssl req -x509`."""

    def __init__(
        self, folder: Path, name: str = "test-ca", *, path_length: int = 0, is_plain: bool = False
    ) -> None:
        self._folder, self._chain = folder, b""
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self.path = folder / f"{name}.crt"
        builder = (
            _builder(self._name, self._name, self._key, days=20_000)
            .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(self._key.public_key()), critical=False)
        )
        if not is_plain:
            builder = builder.add_extension(_SIGNS_CERTIFICATES, critical=True)
        certificate = builder.sign(self._key, hashes.SHA256())
        self.path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))

    def delegate(self, name: str, permitted: str, *, ca: bool = True) -> Authority:
        """Return an intermediate CA for the DNS name *permitted*. Its leaves' files include it."""
        child = Authority(self._folder, name)
        certificate = (
            _builder(child._name, self._name, child._key, days=20_000)
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .add_extension(_SIGNS_CERTIFICATES, critical=True)
            .add_extension(x509.NameConstraints([x509.DNSName(permitted)], None), critical=True)
            .sign(self._key, hashes.SHA256())
        )
        child._chain = certificate.public_bytes(serialization.Encoding.PEM)
        return child

    def leaf(
        self,
        name: str = "localhost",
        *,
        names: tuple[str, ...] = (),
        uris: tuple[str, ...] = (),
        organizations: tuple[str, ...] = (),
        expired: bool = False,
        file: str | None = None,
    ) -> Leaf:
        """Issue a server and client certificate. *names* are additional DNS names or IP addresses."""
        key = ec.generate_private_key(ec.SECP256R1())
        subject = [x509.NameAttribute(NameOID.COMMON_NAME, name)]
        subject += [x509.NameAttribute(NameOID.ORGANIZATION_NAME, o) for o in organizations]
        alternatives = [*map(_general, (name, *names)), *map(x509.UniformResourceIdentifier, uris)]
        usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        certificate = (
            _builder(x509.Name(subject), self._name, key, days=1 if expired else 20_000)
            .add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
            .add_extension(usage, critical=False)
            .add_extension(issuer, critical=False)
            .sign(self._key, hashes.SHA256())
        )
        stem = file or name.replace("*", "wild")
        made = _write(self._folder, stem, certificate, key)
        made.certificate.write_bytes(made.certificate.read_bytes() + self._chain)
        return made


def client_context(
    authority: Authority | None,
    leaf: Leaf | None = None,
    *,
    maximum: ssl.TLSVersion | None = None,
) -> ssl.SSLContext:
    """Build a client context that presents *leaf* and trusts *authority* (no verification if None)."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authority is None:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(cafile=authority.path)
    if leaf is not None:
        context.load_cert_chain(leaf.certificate, leaf.key)
    if maximum is not None:
        context.maximum_version = maximum
    return context


def server_context(leaf: Leaf, *, clients: Authority | None = None) -> ssl.SSLContext:
    """Build a server context. With *clients*, require a client certificate from that CA."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(leaf.certificate, leaf.key)
    if clients is not None:
        context.load_verify_locations(cafile=clients.path)
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, days: int
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_LONG_AGO)
        .not_valid_after(_LONG_AGO + timedelta(days=days))
    )


def _general(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _write(folder: Path, stem: str, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> Leaf:
    made = Leaf(
        folder / f"{stem}.crt", folder / f"{stem}.key", certificate.public_bytes(serialization.Encoding.DER)
    )
    made.certificate.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    made.key.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
    )
    return made
