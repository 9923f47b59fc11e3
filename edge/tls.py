"""Build and reload TLS contexts for listeners and upstreams.

An unusable file is an error that names it; there is no fallback to plaintext, to no verification or to
another certificate. A listener keeps one front context without a certificate, whose SNI callback selects the
real one. A reload therefore touches no connection; `is_trusted` tells which open connections must be closed.
"""

import ssl
import time
from collections.abc import Callable, Mapping
from functools import lru_cache
from hashlib import sha256
from pathlib import Path
from typing import Literal
from weakref import WeakKeyDictionary

from cryptography import x509
from cryptography.x509.oid import NameOID

from edge.tls_trust import VerifiedChain, read_anchors, verified_chain
from praxis_frozen import Frozen

type ClientCertMode = Literal["none", "request", "require"]

_MAX_VERIFIED = 10_000
"""Size of the verified-certificate cache. Clients beyond it only lose session resumption."""

_VERIFY: Mapping[ClientCertMode, ssl.VerifyMode] = {
    "none": ssl.CERT_NONE,
    "request": ssl.CERT_OPTIONAL,
    "require": ssl.CERT_REQUIRED,
}


_UNTRUSTED = frozenset(("PEER_DID_NOT_RETURN_A_CERTIFICATE", "TLSV1_ALERT_UNKNOWN_CA"))


class TlsConfigError(Exception):
    """A certificate, key or CA is unusable; nothing was changed. `what` names the file or option."""

    def __init__(self, what: str, why: str) -> None:
        super().__init__(f"{what}: {why}")
        self.what = what
        self.why = why


class CertificateFiles(Frozen):
    """A listener certificate.

    certificate: PEM, leaf first.
    server_names: exact names, or "*.example" to match one label.
    default: True if this certificate is used when the SNI is missing or unknown.
    """

    certificate: Path
    key: Path
    server_names: tuple[str, ...] = ()
    default: bool = False


class ListenerFiles(Frozen):
    """The certificate files and TLS settings of one listener. Client authentication needs `client_ca`.

    A listener's only certificate is used for every server name if it lists no `server_names`.
    """

    certificates: tuple[CertificateFiles, ...]
    client_ca: Path | None = None
    client_cert_mode: ClientCertMode = "none"
    min_version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2


class UpstreamFiles(Frozen):
    """Upstream TLS files.

    ca: None uses the system trust store.
    certificate, key: the client certificate; both or neither.
    verify: False trusts any server and must be configured explicitly.
    """

    ca: Path | None = None
    certificate: Path | None = None
    key: Path | None = None
    verify: bool = True


class _ReportingSSLObject(ssl.SSLObject):
    """An SSLObject that reports handshakes that fail because the peer is untrusted."""

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise
        except ssl.SSLError as error:
            if isinstance(error, ssl.SSLCertVerificationError) or error.reason in _UNTRUSTED:
                self.untrusted()
            raise

    def untrusted(self) -> None:
        """Report an untrusted peer. Overridden per listener."""


class ListenerTls:
    """A listener's reloadable TLS. Calls `untrusted` for each missing or unverifiable client certificate."""

    def __init__(self, files: ListenerFiles) -> None:
        """Load a listener's certificates, keys and client CA. Raises TlsConfigError if one is unusable."""
        self._files = files
        self._by_name, self._default = _load(files)
        self.context = _front(files)
        self.context.sni_callback = self._select_context
        self.untrusted: Callable[[], None] = lambda: None
        methods = {"untrusted": lambda _: self.untrusted()}
        self.context.sslobject_class = type("Watched", (_ReportingSSLObject,), methods)
        self._anchors = _anchors(self.context, files.client_ca if files.client_cert_mode != "none" else None)
        self._verified: dict[bytes, VerifiedChain] = {}
        self._chains: WeakKeyDictionary[ssl.SSLObject, VerifiedChain] = WeakKeyDictionary()

    def reload(self) -> None:
        """Read the certificate, key and client CA files again, for use by new connections.

        If one is unusable, this raises TlsConfigError and the old ones stay in use.
        """
        by_name, default = _load(self._files)
        if self._anchors is not None:
            loaded = default or next(iter(by_name.values()), self.context)
            self._anchors = _anchors(loaded, self._files.client_ca)
        self._by_name = by_name
        self._default = default
        self._verified = {}

    def verify_session(self, tls: ssl.SSLObject) -> bool:
        """Return whether a client's TLS connection may proceed after its handshake.

        Resumed sessions skip verification, and Python cannot disable the TLS 1.2 session cache. So a resumed
        session with a client certificate is accepted only if that certificate was verified since the last
        reload, and is still valid. A connection without a client certificate always passes this check.
        """
        certificate = tls.getpeercert(binary_form=True)
        if certificate is None:
            return True
        digest = sha256(certificate).digest()
        chain = self._verified.get(digest) if tls.session_reused else verified_chain(tls)
        if chain is None or not chain.holds(self._anchors, time.time()):
            return False
        if len(self._verified) < _MAX_VERIFIED:
            self._verified[digest] = chain
        self._chains[tls] = chain
        return True

    def is_trusted(self, tls: ssl.SSLObject, now: float) -> bool:
        """Return whether an open connection's client certificate is unexpired and its CA still trusted.

        A connection without a client certificate counts as trusted.
        """
        chain = self._chains.get(tls)
        return chain is None or chain.holds(self._anchors, now)

    def _select_context(self, tls: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> int | None:
        context = self._context_for(name) or self._default
        if context is None:
            return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
        tls.context = context
        return None

    def _context_for(self, name: str | None) -> ssl.SSLContext | None:
        if name is None:
            return None
        lowered = name.lower()
        return self._by_name.get(lowered) or self._by_name.get("*." + lowered.partition(".")[2])


class UpstreamContext:
    """A callable that returns the current upstream TLS context, for `edge.wire.pool.UpstreamTls`."""

    def __init__(self, files: UpstreamFiles) -> None:
        """Load an upstream's CA and client certificate, if set. Raises TlsConfigError if one is unusable."""
        self._files = files
        self._chains: WeakKeyDictionary[ssl.SSLObject, VerifiedChain | None] = WeakKeyDictionary()
        self.reload()

    def __call__(self) -> ssl.SSLContext:
        return self._context

    def reload(self) -> None:
        """Read the CA and client certificate files again, for use by new upstream connections.

        If one is unusable, this raises TlsConfigError and the old ones stay in use.
        """
        context = _upstream(self._files)
        self._anchors = _anchors(context, self._files.ca if self._files.verify else None)
        self._context = context

    def is_trusted(self, tls: ssl.SSLObject, now: float) -> bool:
        """Return whether an open connection's server certificate is unexpired and its CA still trusted.

        With the system's CAs only the expiry is checked. With verification turned off, the result is always
        True.
        """
        if not self._files.verify:
            return True
        if tls not in self._chains:
            self._chains[tls] = verified_chain(tls)
        chain = self._chains[tls]
        return chain is not None and chain.holds(self._anchors, now)


class PeerIdentity(Frozen):
    """The identity in a verified certificate.

    digest: SHA-256 of the leaf's DER, in lower-case hex.
    spiffe: the SPIFFE ID, if it is the only URI SAN (X.509-SVID, section 2).
    organization: the subject's O, if there is exactly one.
    serial: lower-case hex.
    names: lower-case DNS SANs.
    """

    digest: str
    spiffe: str | None
    organization: str | None
    serial: str
    names: frozenset[str] = frozenset()


@lru_cache(maxsize=1024)
def peer_identity(certificate: bytes) -> PeerIdentity:
    """Parse the identity of a DER leaf certificate that the handshake has verified."""
    leaf = x509.load_der_x509_certificate(certificate)
    organizations = leaf.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    uris = _subject_alt_names(leaf, x509.UniformResourceIdentifier)
    return PeerIdentity(
        digest=sha256(certificate).hexdigest(),
        spiffe=uris[0] if len(uris) == 1 and uris[0].startswith("spiffe://") else None,
        organization=str(organizations[0].value) if len(organizations) == 1 else None,
        serial=f"{leaf.serial_number:x}",
        names=frozenset(name.lower() for name in _subject_alt_names(leaf, x509.DNSName)),
    )


def _load(files: ListenerFiles) -> tuple[dict[str, ssl.SSLContext], ssl.SSLContext | None]:
    by_name: dict[str, ssl.SSLContext] = {}
    default: ssl.SSLContext | None = None
    for certificate in files.certificates:
        context = _listener(files, certificate)
        by_name.update((name.lower(), context) for name in certificate.server_names)
        if certificate.default or (len(files.certificates) == 1 and not certificate.server_names):
            default = context
    return by_name, default


def _front(files: ListenerFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = files.min_version
    context.set_alpn_protocols(["http/1.1"])
    _configure_client_auth(context, files)
    context.options |= ssl.OP_NO_RENEGOTIATION
    if files.client_cert_mode != "none":
        # A resumed session is not verified again, and would outlive a change of the CA.
        context.options |= ssl.OP_NO_TICKET
        context.num_tickets = 0
    return context


def _listener(files: ListenerFiles, certificate: CertificateFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = files.min_version
    context.set_alpn_protocols(["http/1.1"])
    _load_key_pair(context, certificate.certificate, certificate.key)
    _configure_client_auth(context, files)
    return context


def _configure_client_auth(context: ssl.SSLContext, files: ListenerFiles) -> None:
    if files.client_cert_mode == "none":
        return
    if files.client_ca is None:
        raise TlsConfigError("client_ca", f"is needed for client_cert_mode {files.client_cert_mode}")
    _load_ca(context, files.client_ca)
    context.verify_mode = _VERIFY[files.client_cert_mode]


def _upstream(files: UpstreamFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(["http/1.1"])
    if not files.verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif files.ca is not None:
        _load_ca(context, files.ca)
    else:
        context.load_default_certs()
    if files.certificate is not None and files.key is not None:
        _load_key_pair(context, files.certificate, files.key)
    elif files.certificate is not None or files.key is not None:
        raise TlsConfigError(
            str(files.certificate or files.key), "a client certificate needs both cert_path and key_path"
        )
    return context


def _load_ca(context: ssl.SSLContext, ca: Path) -> None:
    try:
        context.load_verify_locations(cafile=ca)
    except (OSError, ssl.SSLError) as error:
        raise TlsConfigError(str(ca), _reason(error)) from error


def _anchors(context: ssl.SSLContext, ca: Path | None) -> frozenset[bytes] | None:
    if ca is None:
        return None
    try:
        return read_anchors(context, ca)
    except OSError as error:
        raise TlsConfigError(str(ca), _reason(error)) from error


def _load_key_pair(context: ssl.SSLContext, certificate: Path, key: Path) -> None:
    for path, kind in ((certificate, b"CERTIFICATE"), (key, b"PRIVATE KEY")):
        try:
            content = path.read_bytes()
        except OSError as error:
            raise TlsConfigError(str(path), _reason(error)) from error
        if kind + b"-----" not in content:
            raise TlsConfigError(str(path), f"contains no {kind.decode().lower()} in PEM format")
        if b"BEGIN ENCRYPTED" in content or b"4,ENCRYPTED" in content:
            raise TlsConfigError(str(path), "is encrypted; provide a key without a password")
    try:
        # The empty password stops OpenSSL from prompting on the terminal.
        context.load_cert_chain(certificate, key, password="")
    except (OSError, ssl.SSLError, ValueError) as error:
        raise TlsConfigError(f"{certificate} with {key}", _reason(error)) from error


def _reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLError):
        if error.reason == "KEY_VALUES_MISMATCH":
            return "the key does not match the file's first certificate"
        return (error.reason or "invalid certificate or key").replace("_", " ").lower()
    return (error.strerror if isinstance(error, OSError) else None) or str(error)


def _subject_alt_names(
    leaf: x509.Certificate, kind: type[x509.UniformResourceIdentifier | x509.DNSName]
) -> list[str]:
    try:
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return names.get_values_for_type(kind)
