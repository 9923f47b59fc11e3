"""`grid-admin request` and `invite`: a site asks, and the grid's CA certifies it."""

from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from grid.admin import certificates, grants
from grid.admin.affinity_history import read_history, record_history, starting_keys
from grid.admin.certificates import key_id, new_key, pem
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import (
    AT_THE_CA,
    GRID_VALUES,
    SPREAD_TRUST,
    check_expiry,
    parse_key,
    read_trust,
    refuse_old_bundle,
    report_rotation,
    signing_ca,
)
from grid.admin.invitation import read_invitation, write_invitation
from grid.admin.membership import AT_THE_SITE, has_joined, latest_invitation, refuse_revoked
from grid.admin.shared_keys import read_keys, record_keys
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import listed_grants
from grid.seal.chain import authorities
from grid.seal.grant import NO_GRANT, Grant
from praxis_frozen import Frozen


class InviteOptions(Frozen):
    """The flags of `grid-admin invite`.

    Empty `seeds`, and a None in any other field, keep the value from the site's last invitation. An empty
    region, zone or tuple of labels removes that part of the site's grant.
    """

    seeds: tuple[str, ...] = ()
    region: str | None = None
    zone: str | None = None
    labels: tuple[tuple[str, str], ...] | None = None


def request(folder: GridFolder, site: str) -> None:
    """Create a site's private CA key and the certificate signing request with which it asks to join.

    Existing files are kept. The key's fingerprint is reported.
    """
    if not folder.has(f"{site}/request.pem"):
        folder.create(f"{site}/secrets/site-ca.key", pem(new_key()))
    key = folder.read(f"{site}/secrets/site-ca.key", parse_key, AT_THE_SITE)
    folder.create(f"{site}/request.pem", pem(certificates.request(site, key)))
    folder.report(f"key of {site}: {key_id(key)}")


def invite(
    folder: GridFolder, site: str, options: InviteOptions, now: datetime, *, is_first: bool = False
) -> None:
    """Write a site's invitation: a certificate for its key, and the shared keys encrypted to it.

    The certificate also grants a region, zone and labels. The CA's folder records the site's key and that
    grant. An invitation that is still current is kept.
    """
    trust = read_trust(folder)
    ledger = f"_ca/issued/{site}.pem"
    refuse_revoked(folder, site, trust)
    asked, key = folder.read(
        f"{site}/request.pem", _parse_request, f"get it from `grid-admin request {site}`"
    )
    if asked.subject != certificates.common_name(site):
        raise AdminError(f"{folder.root / site}/request.pem was made for another site")
    # A certificate for the first key stays valid, and revocation works by site name. Inviting a second key
    # would let two holders act as the same site.
    if folder.has(ledger) and folder.read(ledger, _parse_request, AT_THE_CA)[1] != key:
        raise AdminError(
            f"{site} was invited with another key, which stays valid; revoke it and use a new name"
        )
    number, issuer = signing_ca(folder, trust)
    refuse_old_bundle(folder, number)
    check_expiry(folder, issuer[0], now)
    keys = read_keys(folder)
    history = read_history(folder, trust, keys.affinity_text)
    keyring = starting_keys(folder, trust, history)
    latest = latest_invitation(folder, site)
    name = f"{site}/invitation-{number}.json"
    earlier = folder.read(latest, read_invitation, "delete it") if folder.has(latest) else None
    if earlier and not earlier.signer(authorities(trust.ca_bundle)):
        earlier = None
    seeds = options.seeds or (earlier.seeds if earlier else ())
    granted = grants.recorded_grant(folder, site) or (earlier.grant() if earlier else NO_GRANT)
    grant = grants.changed_grant(granted, options.region, options.zone, options.labels)
    record_keys(folder, keys)
    record_history(folder, history)
    folder.create(ledger, pem(asked))
    grants.record_grant(folder, site, grant)
    has_same_keys = earlier is not None and earlier.keys_id == keys.id and earlier.has_keyring(keyring)
    if earlier and has_same_keys and (latest, earlier.seeds, earlier.grant()) == (name, seeds, grant):
        folder.report(f"kept {folder.root / name}")
    else:
        certificate = certificates.site_ca(key, f"{site}.{trust.domain}", issuer, now, grant)
        folder.write(name, write_invitation(site, key, certificate, seeds, keys, issuer, keyring=keyring))
    folder.report(f"invited key: {key_id(asked)}\nsigned by CA: {key_id(issuer[0])}")
    _report_grant(folder, site, granted, grant)
    _warn_of_earlier_grant(folder, site, trust, granted, grant)
    if not (seeds or is_first or has_joined(folder, site)):
        folder.warn(f"{site} has no seed, so it will find no other site; run this again with --seed")
    if earlier and earlier.keys_id != keys.id:
        folder.report(f"next: if {site} has joined, run `grid-admin rotate-gossip {site} --step add` there")
    report_rotation(folder, trust, number)


def _report_grant(folder: GridFolder, site: str, before: Grant, grant: Grant) -> None:
    folder.report(f"granted: {grants.describe(grant)}")
    if not grant.region:
        folder.report(f"{site} keeps the region that it first states; to decide it here, pass --region")
    if grant != before and has_joined(folder, site):
        folder.report(f"next: run `grid-admin renew {site}` there, so that other sites see this grant")


def _warn_of_earlier_grant(
    folder: GridFolder, site: str, trust: NetworkTrust, before: Grant, grant: Grant
) -> None:
    """Warn if other sites may go on using an outdated region, zone or labels for *site*, instead of *grant*.

    That happens if `trust.grants` lists different ones. Without an entry there, it happens if *grant* takes
    something away from the earlier grant *before*, because the site's old certificate stays valid.
    """
    listed = listed_grants(trust).get(site)
    if listed is None and grants.takes_back(before, grant):
        problem = f"{site} can still present its earlier grant ({grants.describe(before)})"
    elif listed is not None and listed != grant:
        problem = f"trust.grants gives {site} another grant ({grants.describe(listed)})"
    else:
        return
    folder.warn(
        f"{problem}; to end that, append {grants.as_entry(site, grant)} to the list trust.grants in "
        f"{folder.root / GRID_VALUES}, and {SPREAD_TRUST}"
    )


def _parse_request(data: bytes) -> tuple[x509.CertificateSigningRequest, ec.EllipticCurvePublicKey]:
    asked = x509.load_pem_x509_csr(data)
    key = asked.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name != "secp256r1":
        raise TypeError
    if not asked.is_signature_valid:
        raise ValueError
    return asked, key
