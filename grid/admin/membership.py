"""Check whether a site has joined the grid or is revoked, and verify its invitation."""

from cryptography import x509

from grid.admin import host
from grid.admin.certificates import Issuer, key_id
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import GRID_VALUES, parse_key
from grid.admin.invitation import Invitation, read_invitation
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import is_revoked
from grid.seal.chain import authorities

AT_THE_SITE = "run this where the site's request was made, or restore the file"


def has_joined(folder: GridFolder, site: str) -> bool:
    return folder.has(f"{site}/values.yaml") or host.is_host(folder, site)


def refuse_revoked(folder: GridFolder, site: str, trust: NetworkTrust) -> None:
    if is_revoked(site, trust):
        raise AdminError(f"{site} is revoked in {folder.root / GRID_VALUES}; join under another name")


def latest_invitation(folder: GridFolder, site: str) -> str:
    pattern = f"{site}/invitation-{{}}.json"
    return pattern.format(folder.latest(pattern) or 1)


def accept_invitation(folder: GridFolder, site: str, trust: NetworkTrust) -> tuple[Invitation, Issuer]:
    """Verify a site's latest invitation, and return it with the certificate and key of the site's own CA.

    Raises AdminError if the site is revoked, or the invitation is missing, is not signed by a trusted CA or
    is for another site or key.
    """
    key = folder.read(f"{site}/secrets/site-ca.key", parse_key, AT_THE_SITE)
    refuse_revoked(folder, site, trust)
    name = latest_invitation(folder, site)
    invitation = folder.read(name, read_invitation, f"get it from `grid-admin invite {site}`")
    if (signer := invitation.signer(authorities(trust.ca_bundle))) is None:
        raise AdminError(f"{folder.root / name} was altered, or its CA is not in {folder.root / GRID_VALUES}")
    certificate = x509.load_pem_x509_certificate(invitation.certificate.encode())
    if invitation.site != site or key_id(certificate) != key_id(key):
        raise AdminError(f"{folder.root / name} is for another site or key; ask for a new one")
    folder.report(f"invited by CA: {key_id(signer)}")
    if signer != max(reversed(authorities(trust.ca_bundle)), key=lambda ca: ca.not_valid_before_utc):
        folder.warn(
            f"{site} stays under the old CA; to move it, get a new invitation from "
            f"`grid-admin invite {site}`, and run `grid-admin renew {site}`"
        )
    return invitation, (certificate, key)
