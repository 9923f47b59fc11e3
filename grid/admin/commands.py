"""The commands of grid-admin. Each can be run again, and none replaces a CA's key or a values file.

`init` is here, because it takes the first site through `request`, `invite` and `join`.
"""

from datetime import datetime

from grid.admin import documents
from grid.admin.certificates import pem
from grid.admin.documents import SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import GRID_VALUES, ensure_ca, read_trust, signing_ca
from grid.admin.inviting import InviteOptions, invite, request
from grid.admin.joining import join, refuse_other_platform
from grid.admin.membership import has_joined
from grid.admin.rotating import GOSSIP_STEPS, new_ca, renew, rotate_gossip, update_trust
from grid.admin.shared_keys import create_keys

__all__ = [
    "GOSSIP_STEPS",
    "InviteOptions",
    "init",
    "invite",
    "join",
    "new_ca",
    "renew",
    "request",
    "rotate_gossip",
    "update_trust",
]


def init(folder: GridFolder, site: str, image: str, options: SiteOptions, now: datetime) -> None:
    """Create the grid's CA, its gossip key and its first site."""
    refuse_other_platform(folder, site, options)
    if not folder.has(GRID_VALUES):
        ca = ensure_ca(folder, 1, now)
        create_keys(folder)
        folder.create(GRID_VALUES, documents.grid_values(pem(ca), image))
    else:
        signing_ca(folder, read_trust(folder))
        if folder.has("_ca/issued") and not folder.has(f"_ca/issued/{site}.pem"):
            raise AdminError(
                f"{folder.root} already has a grid; add the site with `grid-admin request {site}`"
            )
        folder.report(f"kept {folder.root / GRID_VALUES}")
    request(folder, site)
    region = None if has_joined(folder, site) else options.region or None
    invite(folder, site, InviteOptions(region=region), now, is_first=True)
    folder.report(
        f"back up {folder.root / '_ca'}, with its secrets, off this machine: "
        "without it no site can be added or replaced"
    )
    join(folder, site, options, now)
