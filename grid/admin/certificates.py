"""Issue a grid's certificates.

    grid CA -> site CA, constrained to SITE.DOMAIN -> the site's certificate

A site renews its certificate with its own CA, so renewal needs nobody else and cannot name another site.
"""

from datetime import datetime, timedelta
from ipaddress import ip_address, ip_network

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from grid.seal.grant import DESCRIPTION, NO_GRANT, Grant
from grid.seal.trust import fingerprint

Key = ec.EllipticCurvePrivateKey
type Issuer = tuple[x509.Certificate, Key]

_LIFETIME = timedelta(days=3650)
_CLOCK_SKEW = timedelta(hours=1)
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def new_key() -> Key:
    return ec.generate_private_key(ec.SECP256R1())


def pem(value: Key | x509.Certificate | x509.CertificateSigningRequest) -> bytes:
    if isinstance(value, Key):
        return value.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return value.public_bytes(Encoding.PEM)


def key_id(holder: Key | x509.Certificate | x509.CertificateSigningRequest) -> str:
    """Return the SHA-256 fingerprint of the public key in a private key, certificate or request.

    Commands print the fingerprint, so that administrators can compare keys.
    """
    return fingerprint(holder.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))


def request(site: str, key: Key) -> x509.CertificateSigningRequest:
    return x509.CertificateSigningRequestBuilder(common_name(site)).sign(key, SHA256())


def common_name(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def grid_ca(key: Key, now: datetime) -> x509.Certificate:
    builder = _builder(common_name(f"Praxis Grid CA {key_id(key)[:16]}"), key.public_key(), None, now)
    return _as_ca(builder, path_length=1).sign(key, SHA256())


def site_ca(
    key: ec.EllipticCurvePublicKey, dns_name: str, issuer: Issuer, now: datetime, grant: Grant = NO_GRANT
) -> x509.Certificate:
    # A type of name that the constraints leave out would be unconstrained.
    constraints = x509.NameConstraints(
        [x509.DNSName(dns_name), x509.UniformResourceIdentifier(dns_name), x509.RFC822Name(dns_name)],
        [x509.IPAddress(ip_network("0.0.0.0/0")), x509.IPAddress(ip_network("::/0"))],
    )
    subject = [x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, dns_name.partition(".")[0])]
    # A site keeps its key when the grid's CA rotates. If its CA's name stayed the same too, the certificates
    # that it issued before the rotation would stay valid under the new grid CA.
    title = f"Praxis Grid site CA under {key_id(issuer[0])[:16]}"
    subject.append(x509.NameAttribute(NameOID.COMMON_NAME, title))
    if grant != NO_GRANT:
        subject.append(x509.NameAttribute(DESCRIPTION, grant.uri()))
    builder = _builder(x509.Name(subject), key, issuer, now)
    return _as_ca(builder, path_length=0).add_extension(constraints, critical=True).sign(issuer[1], SHA256())


def leaf(key: Key, host: str, issuer: Issuer | None, now: datetime) -> x509.Certificate:
    """Issue a certificate for *host*, for server and client use, that expires with *issuer*.

    Without an issuer, the certificate is self-signed and lasts ten years.
    """
    usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    return (
        _builder(common_name(host.partition(".")[0]), key.public_key(), issuer, now)
        .add_extension(x509.SubjectAlternativeName([_general_name(host)]), critical=False)
        .add_extension(usage, critical=False)
        .sign(issuer[1] if issuer else key, SHA256())
    )


def is_for(certificate: x509.Certificate, host: str) -> bool:
    """Return whether a certificate is valid for *host*, by an exact name or by a wildcard."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return False
    return _general_name(host) in names or x509.DNSName(f"*.{host.partition('.')[2]}") in names


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _as_ca(builder: x509.CertificateBuilder, path_length: int) -> x509.CertificateBuilder:
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
    return builder.add_extension(_SIGNS_CERTIFICATES, critical=True)


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePublicKey, issuer: Issuer | None, now: datetime
) -> x509.CertificateBuilder:
    signer = issuer[1].public_key() if issuer else key
    return (
        x509.CertificateBuilder(issuer[0].subject if issuer else subject, subject, key)
        .serial_number(x509.random_serial_number())
        # The certificate is backdated, so that a site whose clock is behind accepts it at once.
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(issuer[0].not_valid_after_utc if issuer else now + _LIFETIME)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer), critical=False)
    )
