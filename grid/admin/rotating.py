"""Update a running grid's trust, a site's certificate, the shared keys or the CA."""

import shlex
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from cryptography import x509

from grid.admin import host, host_documents, site_secrets
from grid.admin.affinity_history import retire_before
from grid.admin.affinity_keys import AffinityKeys, after_step, read_held, write_held
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import check_expiry, ensure_ca, how_to_trust, read_trust, signing_ca, trusts_older_ca
from grid.admin.joining import identity_secrets, warn_of_other_place
from grid.admin.membership import accept_invitation
from grid.admin.shared_keys import current_keys

GOSSIP_STEPS = ("add", "switch", "finish", "retire")


def update_trust(folder: GridFolder, site: str) -> None:
    """Copy the CAs, grants and revocations from `grid.yaml` to the GridNetwork of a site without Kubernetes.

    It warns about the secrets that each newly revoked site still has.
    """
    if not host.is_host(folder, site):
        raise AdminError(
            f"{folder.root / site} has no {host_documents.NETWORK}; run this on that machine, or "
            "`helm upgrade` for a site on Kubernetes"
        )
    trust = read_trust(folder)
    accept_invitation(folder, site, trust)
    for revoked in host.replace_trust(folder, site, trust):
        folder.warn(_still_held(revoked.lower().removesuffix(f".{trust.domain}"), folder.root / site))


def _still_held(revoked: str, site_folder: Path) -> str:
    config = shlex.quote(str(site_folder / "edge.yaml"))
    return (
        f"{revoked} still holds secrets that its revocation does not end:\n"
        "  - the store's password and keys.secret, if the edges share a store: replace both at every edge\n"
        "  - its API key, if the edges share keys: after that, run "
        f"`praxis-edge key revoke admin --id {revoked} -c {config}`, and check `key list` for others\n"
        "    (if it joined under 0.7.0 or earlier, its key has no name: give --id its ID from `key list`)\n"
        "  - the gossip and affinity keys: see `grid-admin rotate-gossip --help`\n"
        "  - any key to a paid API that it was given: replace it at the vendor\n"
        'The manual has the steps under "Revoke a site"'
    )


def renew(folder: GridFolder, site: str, now: datetime) -> None:
    """Issue a new key and certificate for a site under its latest invitation, and update its Secret manifest.

    For a site that uses cert-manager, the `site-ca` Secret gets the invitation's CA certificate instead.
    """
    trust = read_trust(folder)
    invitation, issuer = accept_invitation(folder, site, trust)
    check_expiry(folder, issuer[0], now)
    identities = identity_secrets(site, trust, issuer, now)
    in_use = [name for name in identities if folder.has(f"{site}/secrets/{name}.yaml")]
    if not in_use:
        raise AdminError(f"{site} has no certificate yet; run `grid-admin join {site}`")
    held = {name: site_secrets.read_secret(folder, site, name) for name in in_use}
    site_secrets.replace_data(folder, site, {name: held[name] | identities[name] for name in in_use})
    for name in in_use:
        folder.report(site_secrets.how_to_apply(folder, site, name))
    if "site-tls" in held:
        _warn_of_replaced_key(folder, held["site-tls"].get("tls.crt", b""), issuer[0])
    warn_of_other_place(folder, site, invitation.grant())


def _warn_of_replaced_key(folder: GridFolder, chain: bytes, site_ca: x509.Certificate) -> None:
    """Warn that a site's old certificate *chain* and its key stay valid after a renewal.

    There is no warning if the new *site_ca* comes from another grid CA, as during a CA rotation.
    """
    with suppress(ValueError):
        replaced = x509.load_pem_x509_certificates(chain)
        if replaced[-1].issuer == site_ca.issuer:
            folder.warn(
                f"the replaced key stays valid until {replaced[0].not_valid_after_utc:%Y-%m-%d}; if it has "
                "leaked, rotate the grid's CA or revoke the site"
            )


def rotate_gossip(folder: GridFolder, site: str, step: str) -> None:
    """Run one step of rotating a site's gossip and affinity keys to those in its latest invitation.

    The step `add` accepts the new keys, `switch` encrypts with them, `finish` drops the old gossip key and
    `retire` drops the old affinity keys. Only the files in the site's folder change. Raises AdminError if an
    earlier step was skipped or there is nothing to rotate.
    """
    invitation, issuer = accept_invitation(folder, site, read_trust(folder))
    newest = current_keys(folder, invitation, issuer[1])
    invited = AffinityKeys.of(*invitation.affinity_keys(issuer[1]))
    rotates_affinity = len(invited.accepted) > 1 or step == "retire"
    gossip = _gossip_after(site_secrets.read_secret(folder, site, "grid-swim-key"), newest.gossip, step)
    if gossip is None and not rotates_affinity:
        raise AdminError(
            f"{site} already has the key of its invitation; replace gossip.key or affinity.key, "
            "and invite it again"
        )
    held = read_held(folder, site) if rotates_affinity else None
    affinity = None if held is None else after_step(held, invited, newest.affinity_text, step)
    if gossip is not None:
        site_secrets.replace_data(folder, site, {"grid-swim-key": gossip})
        folder.report(site_secrets.how_to_apply(folder, site, "grid-swim-key"))
    if affinity is not None and step != "finish":
        write_held(folder, site, affinity)
    if step == "retire":
        retire_before(folder, newest.affinity_text)
    elif step != "finish":
        # An edge reads its affinity keys from a mounted Secret, which the kubelet updates with a delay. The
        # operator reads the gossip key from the API, which is faster.
        wait_s = 90 if rotates_affinity else 30
        following = GOSSIP_STEPS[GOSSIP_STEPS.index(step) + 1]
        folder.report(f"{wait_s} s after every site has done this, run --step {following}")
    elif affinity is not None and len(affinity.accepted) > 1:
        folder.report("earlier affinity keys still open their stored responses; --step retire ends that")


def _gossip_after(held: dict[str, bytes], new: bytes, step: str) -> dict[str, bytes] | None:
    """Return the gossip Secret's data after a rotation step, or None if there is nothing to rotate.

    The step `finish` always returns data, so that it can be run again. Raises AdminError if an earlier step
    was skipped.
    """
    old = next((key for key in held.values() if key != new), None)
    if old is None:
        return {"key": new} if step == "finish" else None
    states = [{"key": old, "previous": new}, {"key": new, "previous": old}, {"key": new}]
    done = states.index(held) if held in states else -1
    wanted = GOSSIP_STEPS.index(step)
    if wanted > done + 1:
        raise AdminError(f"run --step {GOSSIP_STEPS[done + 1]} at every site first")
    return states[wanted]


def new_ca(folder: GridFolder, now: datetime) -> None:
    """Create the grid's next CA, as the first step of a CA rotation.

    The new CA signs invitations only after the administrator has added it to `trust.caBundle`. Raises
    AdminError if the previous rotation is not finished.
    """
    trust = read_trust(folder)
    number = signing_ca(folder, trust)[0]
    if trusts_older_ca(folder, trust, number):
        raise AdminError(f"the rotation to CA {number} is not finished: trust.caBundle still has an older CA")
    ensure_ca(folder, number + 1, now)
    folder.report(f"next: {how_to_trust(folder, number + 1)}")
