"""Keep the CA's history of affinity keys, and choose the keys with which a new site's edge starts.

Edges encrypt the IDs of stored responses with these keys. A new edge must accept the earlier keys too, since
clients still have IDs that were encrypted with them. During a rotation it must also encrypt with an earlier
key, until all edges accept the new one. The sites in the CA's folder show when that is: none of them switches
before all sites have added the key.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from grid.admin.affinity_keys import read_held
from grid.admin.folder import AdminError, GridFolder
from grid.admin.membership import accept_invitation
from grid.contract.accepted_keys import parse_accepted, render_accepted
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import is_revoked

_HISTORY: Final = "_ca/secrets/affinity.history"


def read_history(folder: GridFolder, trust: NetworkTrust, newest: bytes) -> tuple[bytes, ...]:
    """Return the affinity keys that are not retired, oldest first and ending with *newest*.

    Raises AdminError if the history shows that a later key has already replaced *newest*.
    """
    if not folder.has(_HISTORY):
        return (*sorted(_invited_keys(folder, trust) - {newest}), newest)
    history = folder.read(_HISTORY, parse_accepted, "restore it")
    if newest in history[:-1]:
        raise AdminError(
            f"{folder.root}/_ca/secrets/affinity.key is older than the grid: it has been replaced; restore "
            "the current one, or make a new one"
        )
    return history if newest in history else (*history, newest)


def record_history(folder: GridFolder, history: tuple[bytes, ...]) -> None:
    if not folder.has(_HISTORY) or folder.read(_HISTORY, parse_accepted, "restore it") != history:
        folder.write(_HISTORY, render_accepted(history))


def retire_before(folder: GridFolder, key: bytes) -> None:
    """Drop the affinity keys older than *key* from the CA's key history, so later invitations omit them.

    Does nothing unless the CA's history is in this folder and contains *key*.
    """
    history = folder.read(_HISTORY, parse_accepted, "restore it") if folder.has(_HISTORY) else ()
    if key in history:
        record_history(folder, history[history.index(key) :])


def starting_keys(folder: GridFolder, trust: NetworkTrust, history: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Return the affinity keys in *history* for a joining site, starting with the one to encrypt with.

    That is the newest key that an edge in this folder already encrypts with. If no edge shows this, it is the
    newest key in *history*, with a warning if there are several.
    """
    if len(history) == 1:
        return history
    in_use = set()
    for site in _local_sites(folder, trust):
        # The administrator may have encrypted a site's Secret, for example with SOPS. That site is skipped.
        with suppress(AdminError):
            held = read_held(folder, site)
            if held is not None:
                in_use.add(held.in_use)
    for key in reversed(history):
        if key in in_use:
            return tuple(dict.fromkeys((key, *history)))
    folder.warn(
        "no edge in this folder shows how far the affinity key's rotation is; give a new edge no clients "
        "until every other site has run `rotate-gossip --step add`"
    )
    return (history[-1], *history[:-1])


def _local_sites(folder: GridFolder, trust: NetworkTrust) -> list[str]:
    sites = [path.parents[1].name for path in folder.root.glob("*/secrets/site-ca.key")]
    return [site for site in sites if not is_revoked(site, trust)]


def _invited_keys(folder: GridFolder, trust: NetworkTrust) -> set[bytes]:
    """Return the affinity keys in the invitations that can be decrypted in this folder.

    This rebuilds the history for a CA of 0.6.0 or earlier, which kept none.
    """
    quiet = replace(folder, report=lambda _: None, warn=lambda _: None)
    found = set()
    for site in _local_sites(folder, trust):
        # A site that has made its request but has not been invited yet has no invitation to read.
        with suppress(AdminError):
            invitation, issuer = accept_invitation(quiet, site, trust)
            found.add(invitation.shared_keys(issuer[1]).affinity_text)
    return found
