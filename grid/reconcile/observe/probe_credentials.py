"""Load bearer tokens and TLS material for provider probes from mounted Secrets, following rotation.

A provider can name only keys of these Secrets, so it cannot make the operator send it any other credential.
"""

import re
import ssl
from functools import lru_cache
from pathlib import Path

from grid.crd.base import EndpointTls, SecretRef
from grid.reconcile.observed_state import CA_KEY, PROBE_SECRET, SITE_SECRET
from praxis_frozen import Frozen

DEFAULT_FOLDER = Path("/etc/grid/probe-credentials")
_SECRET_KEY = re.compile(r"[-._a-zA-Z0-9]+")
_TOKEN = re.compile(rb"[!-~]+")


class ProbeCredentials(Frozen):
    """Loads tokens and TLS contexts for probes from the mounted site Secret and probe Secret.

    Methods raise OSError for unusable files.
    """

    site_folder: Path
    folder: Path = DEFAULT_FOLDER

    def token(self, ref: SecretRef) -> str:
        if ref.name != PROBE_SECRET:
            raise FileNotFoundError(f"a token must be in the Secret {PROBE_SECRET}")
        token = self._path(ref.name, ref.key or "token").read_bytes().strip()
        if not _TOKEN.fullmatch(token):
            raise OSError("the token is empty or not valid in a header")
        return token.decode()

    def context(self, tls: EndpointTls) -> ssl.SSLContext:
        ca, client = tls.ca_secret_ref, tls.client_certificate_secret_ref
        files = [self._path(ca.name, ca.key or CA_KEY)]
        if client is not None:
            files += [
                self._path(client.name, key) for key in (client.certificate_key, client.private_key_key)
            ]
        versions = tuple((stat.st_ino, stat.st_mtime_ns, stat.st_size) for stat in map(Path.stat, files))
        return _context(versions, *files)

    def _path(self, secret: str, key: str) -> Path:
        folder = {SITE_SECRET: self.site_folder, PROBE_SECRET: self.folder}.get(secret)
        if folder is None or not _SECRET_KEY.fullmatch(key):
            raise FileNotFoundError(f"key {key!r} of Secret {secret!r} is not mounted")
        return folder / key


@lru_cache(maxsize=256)
def _context(
    _versions: object, ca: Path, certificate: Path | None = None, key: Path | None = None
) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(ca)
    if certificate is not None:
        context.load_cert_chain(certificate, key, password=b"")  # never prompt for a passphrase
    return context
