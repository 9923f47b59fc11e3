"""Record a TLS peer's CA and expiry, so that open connections can be closed when trust in it ends."""

import base64
import binascii
import re
import ssl
from pathlib import Path
from typing import Any

from praxis_frozen import Frozen

_PEM_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", re.DOTALL)


class VerifiedChain(Frozen):
    """The facts about a TLS peer's verified chain that decide whether it is still trusted.

    `anchor` is the CA at which it ended, in DER. `not_after` is its certificates' earliest expiry, in Unix
    seconds.
    """

    anchor: bytes
    not_after: float

    def holds(self, anchors: frozenset[bytes] | None, now: float) -> bool:
        """Return whether the certificate chain is unexpired and ends at one of the trusted CAs.

        *anchors* are those CAs in DER. None stands for the system's CAs, and then only the expiry is checked.
        """
        return now <= self.not_after and (anchors is None or self.anchor in anchors)


def verified_chain(tls: ssl.SSLObject) -> VerifiedChain | None:
    """Return the chain that a full handshake verified, or None if it verified none."""
    # `SSLObject.get_verified_chain` wraps this method, but returns only bytes, which would need parsing.
    connection: Any = tls
    chain = connection._sslobj.get_verified_chain()
    if not chain:
        return None
    not_after = min(ssl.cert_time_to_seconds(each.get_info()["notAfter"]) for each in chain)
    return VerifiedChain(ssl.PEM_cert_to_DER_cert(chain[-1].public_bytes()), not_after)


def read_anchors(context: ssl.SSLContext, ca: Path) -> frozenset[bytes]:
    """Return the DER certificates that *context* has loaded from the file *ca*. Raises OSError."""
    anchors = set(context.get_ca_certs(binary_form=True))
    # The context does not list a trusted certificate that is not marked as a CA.
    for text in _PEM_CERTIFICATE.findall(ca.read_bytes()):
        try:
            anchors.add(base64.b64decode(text))
        except binascii.Error:
            continue
    return frozenset(anchors)
