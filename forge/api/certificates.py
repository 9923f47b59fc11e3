"""Find the files of a lab's certificates."""

import ssl
import time
from pathlib import Path

from forge.errors import UsageError
from forge.host.keystore.layout import KeyStoreLayout
from praxis_frozen import Frozen


class Certificate(Frozen):
    """The paths of a certificate's PEM files. *cert* and *key* are None for a certificate authority."""

    ca: Path
    cert: Path | None = None
    key: Path | None = None

    def ssl_context(self) -> ssl.SSLContext:
        """Return a client context that trusts only this CA and, for a leaf, presents the certificate."""
        context = ssl.create_default_context(cafile=self.ca)
        if self.cert is not None:
            context.load_cert_chain(self.cert, self.key)
        return context


def find_certificate(state_dir: Path, name: str) -> Certificate:
    layout = KeyStoreLayout(state_dir, time.time)
    leaves, authorities = layout.leaves.all(), layout.authorities.all()
    if name in leaves:
        return Certificate(*(Path(leaves[name].directory, f) for f in ("ca.crt", "tls.crt", "tls.key")))
    if name in authorities:
        return Certificate(Path(authorities[name].directory, "ca.crt"))
    known = ", ".join((*authorities, *leaves)) or "none"
    raise UsageError(
        "FG0408", f"this lab has no certificate called {name!r}", why=f"it has: {known}", changed=False
    )
