"""Readiness check for certificate expiry. Dates are read when a configuration is activated."""

import math
from collections.abc import Iterable, Iterator
from pathlib import Path

from cryptography import x509

from edge.server.runtime_config import RuntimeConfig
from praxis_frozen import Frozen


class CertificateExpiry(Frozen):
    """The expiry times of the gateway's TLS certificates in Unix seconds, grouped for the readiness check.

    There is one group for each TLS listener, and one for all upstream client certificates if there are any.
    """

    not_after: tuple[tuple[float, ...], ...] = ()

    def is_valid(self, now: float) -> bool:
        """Return whether each group of certificates has at least one that is unexpired at *now*.

        Each TLS listener is a group, and the upstream client certificates together are another.
        """
        return all(any(now < end for end in each) for each in self.not_after)


def read_expiry(config: RuntimeConfig) -> CertificateExpiry:
    """Read the expiry times of the listener and client certificates from disk.

    A file that became unreadable after loading counts as valid. This call blocks.
    """
    return CertificateExpiry(tuple(tuple(map(_not_after, paths)) for paths in _certificates(config) if paths))


def _certificates(config: RuntimeConfig) -> Iterator[tuple[Path, ...]]:
    gateway = config.loaded.gateway
    for listener in gateway.listeners:
        if listener.tls is not None:
            yield _paths(certificate.cert_path for certificate in listener.tls.certificates)
    client_certs = (
        managed.model.tls.client_cert for managed in config.clusters.values() if managed.model.tls
    )
    yield _paths(client.cert_path for client in client_certs if client is not None)


def _paths(texts: Iterable[str]) -> tuple[Path, ...]:
    return tuple(map(Path, dict.fromkeys(texts)))


def _not_after(path: Path) -> float:
    try:
        return x509.load_pem_x509_certificates(path.read_bytes())[0].not_valid_after_utc.timestamp()
    except OSError, ValueError:
        return math.inf
