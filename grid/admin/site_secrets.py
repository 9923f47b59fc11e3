"""Change and check the Secrets in a site's folder, which an administrator may have edited or encrypted."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime

from cryptography import x509

from grid.admin import documents, host_check
from grid.admin.folder import AdminError, GridFolder
from grid.admin.host import is_host


def secret_file(site: str, secret: str) -> str:
    return f"{site}/secrets/{secret}.yaml"


def create_secret(folder: GridFolder, site: str, secret: str, data: Mapping[str, bytes]) -> None:
    folder.create(secret_file(site, secret), documents.secret(secret, data))


def read_secret(folder: GridFolder, site: str, secret: str) -> dict[str, bytes]:
    remedy = f"if it is encrypted, decrypt it; if it is lost, delete it and run `grid-admin join {site}`"
    return folder.read(secret_file(site, secret), documents.secret_data, remedy)


def replace_data(folder: GridFolder, site: str, secrets: Mapping[str, Mapping[str, bytes]]) -> None:
    """Replace the `data` of Secret manifests in a site's folder, keeping their other fields.

    Every file is checked before the first is written.
    """
    changed = {}
    for secret, data in secrets.items():
        name = secret_file(site, secret)
        folder.check_secret(name)
        changed[name] = documents.with_data(folder.read(name, bytes, "restore it"), data)
    if is_host(folder, site):
        host_check.check_changes(folder, site, changed)
    for name, document in changed.items():
        folder.write(name, document)


def how_to_apply(folder: GridFolder, site: str, secret: str) -> str:
    """Return a message that tells the administrator how a changed Secret takes effect.

    On Kubernetes, the message has a `kubectl apply` for that one file. Applying the whole folder would bring
    back the site's first API key and public certificate.
    """
    if is_host(folder, site):
        return f"the operator of {site} reads {secret}.yaml by itself"
    return f"next: `kubectl apply --server-side -f {folder.root / secret_file(site, secret)}`"


def warn_of_old_certificate(
    folder: GridFolder, site: str, secret: str, site_ca: x509.Certificate, now: datetime
) -> None:
    """Warn if a Secret's certificate has expired, or is from an earlier CA or grant than *site_ca*."""
    with suppress(AdminError, KeyError, ValueError):
        chain = x509.load_pem_x509_certificates(read_secret(folder, site, secret)["tls.crt"])
        if chain[-1].subject != site_ca.subject or chain[0].not_valid_after_utc < now:
            folder.warn(
                f"{folder.root / secret_file(site, secret)} has expired or is older than the invitation; "
                f"run `grid-admin renew {site}`"
            )
