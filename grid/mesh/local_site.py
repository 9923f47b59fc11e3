"""Read the local site's metadata, gateway address and certificate for gossip."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography import x509

from grid.crd.site import GridSite
from grid.mesh.addresses import join
from grid.mesh.model import SiteMetadata
from grid.seal.trust import CertificateRejection, parse_leaf


def site_metadata(site: GridSite | None, server_name: str) -> SiteMetadata:
    """Return the role, location and TLS server name that this site gossips, from its GridSite.

    *server_name*, the DNS name in the site's certificate, is used unless the GridSite's gateway endpoint has
    one.
    """
    if site is None:
        return SiteMetadata(server_name=server_name)
    spec, tls = site.spec, site.endpoint.tls if site.endpoint else None
    named = (tls.server_name if tls else None) or server_name
    return SiteMetadata(spec.role, spec.region or "", spec.zone or "", spec.sovereignty_zone or "", named)


def service_address(service: dict[str, Any], port: int) -> str:
    """Return a LoadBalancer Service's external `host:port`, or "" until it has an address."""
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or []
    first = ingress[0] if ingress else {}
    host = str(first.get("ip") or first.get("hostname") or "")
    return join(host, port) if host else ""


@dataclass(slots=True)
class CertificateFile:
    """Reads `tls.crt` in `folder`, and reloads it when it changes.

    Calling `pem` also sets `server_name` to the certificate's DNS name.
    """

    folder: Path
    server_name: str = ""
    _seen: tuple[int, int] = (0, 0)
    _pem: bytes = b""

    def pem(self) -> bytes:
        """Return the PEM to gossip, or b"" if the file is invalid or may contain a private key."""
        file = self.folder / "tls.crt"
        try:
            stat = file.stat()
            if (stat.st_mtime_ns, stat.st_ino) != self._seen:
                text = file.read_bytes()
                self._seen = stat.st_mtime_ns, stat.st_ino
                self._pem = b"" if isinstance(parse_leaf(text), CertificateRejection) else text
                self.server_name = _dns_name(self._pem)
        except OSError:
            self._pem, self.server_name = b"", ""
            # The error may be transient, so the same file must be read again when it is back.
            self._seen = (0, 0)
        return self._pem


def _dns_name(pem: bytes) -> str:
    """Return the certificate's first DNS subject alternative name that contains a dot."""
    if not pem:
        return ""
    try:
        extensions = x509.load_pem_x509_certificates(pem)[0].extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound:
        return ""
    return next((str(name) for name in names.get_values_for_type(x509.DNSName) if "." in str(name)), "")
