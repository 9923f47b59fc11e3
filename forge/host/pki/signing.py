"""Generate keys and sign X.509 certificates.

All keys are ECDSA P-256: clients support it widely, generation takes under a millisecond, and handshakes
are cheaper than with RSA.
"""

from datetime import UTC, datetime, timedelta
from hashlib import sha256
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from forge.plan.resources import LeafResource
from praxis_frozen import Frozen

Key = ec.EllipticCurvePrivateKey
type Subject = tuple[str, str | None]

BACKDATED: Final = timedelta(minutes=5)
"""How long before its issue a certificate becomes valid, to allow for clock skew."""

_USAGES: Final = {"server": ExtendedKeyUsageOID.SERVER_AUTH, "client": ExtendedKeyUsageOID.CLIENT_AUTH}


class Certificate(Frozen):
    """A parsed X.509 certificate.

    `key_id` is the SHA-256 of its public key. `made_at` and `not_after` are the Unix times of its issue and
    expiry.
    """

    pem: bytes
    sha256: str
    key_id: str
    subject: Subject
    made_at: float
    not_after: float


class Authority(Frozen):
    """A CA certificate with its private key. issuers: the PEM certificates above it, the root last."""

    certificate: Certificate
    key: Key
    issuers: tuple[bytes, ...] = ()

    @property
    def chain(self) -> tuple[bytes, ...]:
        return (self.certificate.pem, *self.issuers)

    @property
    def root(self) -> bytes:
        return self.chain[-1]

    @property
    def intermediates(self) -> bytes:
        """The PEM chain that is appended to a leaf certificate: this CA and those above it, except the root.

        It is empty for a root CA.
        """
        return b"".join(self.chain[:-1])

    @property
    def key_id(self) -> str:
        return self.certificate.key_id


def new_key() -> Key:
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(key: Key) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def read_key(pem: bytes | None) -> Key | None:
    """Parse an unencrypted EC private key; None for anything else."""
    if pem is None:
        return None
    try:
        key = load_pem_private_key(pem, password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return key if isinstance(key, Key) else None


def key_id(key: Key | ec.EllipticCurvePublicKey) -> str:
    """Hex SHA-256 of the public key (its DER SubjectPublicKeyInfo)."""
    public = key.public_key() if isinstance(key, Key) else key
    return sha256(public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def read_certificate(pem: bytes | None) -> Certificate | None:
    """Parse an EC certificate that has a common name; None for anything else."""
    if pem is None:
        return None
    try:
        return _certificate(x509.load_pem_x509_certificate(pem))
    except ValueError, TypeError, UnsupportedAlgorithm, IndexError:
        return None


def split_chain(pem: bytes) -> tuple[bytes, ...]:
    """Split PEM text into its certificates. Raises ValueError."""
    return tuple(one.public_bytes(Encoding.PEM) for one in x509.load_pem_x509_certificates(pem))


def is_issued_as(certificate: Certificate, signer: Certificate, path_length: int) -> bool:
    """Whether a CA certificate has this signer and allows exactly this many levels of CAs below it."""
    own = x509.load_pem_x509_certificate(certificate.pem)
    try:
        own.verify_directly_issued_by(x509.load_pem_x509_certificate(signer.pem))
        return own.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length == path_length
    except ValueError, InvalidSignature, x509.ExtensionNotFound:
        return False


def _certificate(certificate: x509.Certificate) -> Certificate:
    public = certificate.public_key()
    if not isinstance(public, ec.EllipticCurvePublicKey):
        raise TypeError("no EC key")
    organizations = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    return Certificate(
        pem=certificate.public_bytes(Encoding.PEM),
        sha256=sha256(certificate.public_bytes(Encoding.DER)).hexdigest(),
        key_id=key_id(public),
        subject=(
            str(certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value),
            str(organizations[0].value) if organizations else None,
        ),
        made_at=(certificate.not_valid_before_utc + BACKDATED).timestamp(),
        not_after=certificate.not_valid_after_utc.timestamp(),
    )


def certify(
    subject: Subject,
    key: Key,
    now: float,
    lifetime_s: float,
    parent: Authority | None = None,
    path_length: int = 0,
) -> Certificate:
    """Create a CA certificate, self-signed without a parent. Raises ValueError for an invalid name."""
    issuer, signer = (parent.certificate.subject, parent.key) if parent else (subject, key)
    builder = (
        _builder(_name(subject), _name(issuer), key, now, expiry(now, lifetime_s, parent))
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(_key_usage(signs=True), critical=True)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False
        )
    )
    return _certificate(builder.sign(signer, SHA256()))


def expiry(made_at: float, lifetime_s: float, signer: Authority | None) -> float:
    """Return when a certificate expires, which is never later than its signer does."""
    return min(made_at + lifetime_s, signer.certificate.not_after) if signer else made_at + lifetime_s


def issue(wanted: LeafResource, key: Key, authority: Authority, now: float) -> Certificate:
    """Sign a leaf certificate that expires no later than its CA. Raises ValueError for an invalid name."""
    signer = x509.load_pem_x509_certificate(authority.certificate.pem)
    not_after = expiry(now, wanted.lifetime_s, authority)
    subject = _name((wanted.common_name, wanted.organization))
    builder = (
        _builder(subject, signer.subject, key, now, not_after)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([_USAGES[u] for u in wanted.usages]), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key()), critical=False
        )
    )
    names = _alternative_names(wanted)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return _certificate(builder.sign(authority.key, SHA256()))


def _alternative_names(wanted: LeafResource) -> list[x509.GeneralName]:
    return [
        *(x509.DNSName(name) for name in wanted.dns),
        *(x509.IPAddress(ip_address(address)) for address in wanted.ip),
        *(x509.UniformResourceIdentifier(uri) for uri in wanted.uri),
    ]


def _builder(
    subject: x509.Name, issuer: x509.Name, key: Key, now: float, not_after: float
) -> x509.CertificateBuilder:
    not_before = datetime.fromtimestamp(int(now), UTC) - BACKDATED
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(not_before)
        .not_valid_after(datetime.fromtimestamp(int(not_after), UTC))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(subject: Subject) -> x509.Name:
    name, organization = subject
    attributes = [x509.NameAttribute(NameOID.COMMON_NAME, name)]
    if organization is not None:
        attributes.append(x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization))
    return x509.Name(attributes)


def _key_usage(*, signs: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs,
        crl_sign=signs,
        encipher_only=False,
        decipher_only=False,
    )
