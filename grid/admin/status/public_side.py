"""Judge what an edge shows to clients: its public certificate and its API keys. No I/O.

A site cannot see these at other edges, and different certificates for one name are no fault. So where the
grid has other edges, the report has remarks to compare between sites, which do not affect the exit code.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from grid.admin.status.snapshot import Snapshot

_WARNING = timedelta(days=7)
_SHORT_LIVED_WARNING = timedelta(days=1)
_FINGERPRINT_BYTES = 8


def certificate_paths(config: Mapping[str, Any]) -> list[str]:
    """Return the certificate files of all listeners in a gateway's configuration."""
    paths = set()
    for listener in config["listeners"]:
        for entry in (listener.get("tls") or {}).get("certificates", ()):
            paths.add(str(entry.get("cert_path", "")))
    return sorted(paths)


def add_certificate(snapshot: Snapshot, where: str, pem: bytes, now: datetime) -> None:
    """Check a public certificate, and add a problem to *snapshot* if it is malformed or not valid for long.

    If the grid has other edges, also add a remark with its fingerprint, for comparing between sites.
    """
    try:
        certificate = x509.load_pem_x509_certificate(pem)
        names = _names(certificate)
    except ValueError:
        snapshot.problems.append(f"the public certificate {where} is no certificate in PEM; replace it")
        return
    end = certificate.not_valid_after_utc
    # A certificate that lasts only days is always close to its expiry, so the usual warning period would
    # report it most of the time.
    is_short_lived = end - certificate.not_valid_before_utc < 4 * _WARNING
    if end - now < (_SHORT_LIVED_WARNING if is_short_lived else _WARNING):
        snapshot.problems.append(
            f"the public certificate {where} is valid only until {end:%Y-%m-%d %H:%M} UTC; replace it"
        )
    start = certificate.not_valid_before_utc
    if now < start:
        snapshot.problems.append(
            f"the public certificate {where} is valid only from {start:%Y-%m-%d %H:%M} UTC; check the clocks"
        )
    if not _has_other_edges(snapshot):
        return
    fingerprint = certificate.fingerprint(SHA256())[:_FINGERPRINT_BYTES].hex()
    if certificate.issuer == certificate.subject:
        issuer = "self-signed, so other edges behind that name need the same one"
    else:
        issuer = f"from {certificate.issuer.rfc4514_string()}"
    snapshot.remarks.append(f"Public certificate: {fingerprint} for {names} until {end:%Y-%m-%d}, {issuer}")


def add_key_sharing(snapshot: Snapshot, config: Mapping[str, Any]) -> None:
    """Add a remark if the edge has API keys that it does not share with the grid's other edges."""
    filters: set[str] = set()
    for chain in config.get("filter_chains", ()):
        filters.update(entry.get("filter") for entry in chain.get("filters", ()))
    is_shared = (config.get("store") or {}).get("keys_secret_file")
    if "api_key_auth" in filters and not is_shared and _has_other_edges(snapshot):
        snapshot.remarks.append(
            "API keys: not shared, so other edges keep their own; revoke a key at each, "
            "or set store.keys_secret_file"
        )


def _has_other_edges(snapshot: Snapshot) -> bool:
    own = {gateway.overlay.site for gateway in snapshot.gateways}
    for site in snapshot.sites:
        is_revoked = site.status is not None and site.status.reason == "Revoked"
        if own and site.metadata.name not in own and site.spec.role != "provider" and not is_revoked:
            return True
    return False


def _names(certificate: x509.Certificate) -> str:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return "no name"
    return ", ".join(str(name.value) for name in names)
