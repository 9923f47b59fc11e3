"""The commands of grid-admin. Each can be run again, and none replaces a CA's key or a values file."""

from __future__ import annotations

import secrets
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from grid.admin import certificates, documents, grants, site_secrets
from grid.admin.certificates import Issuer, Key, key_id, new_key, pem
from grid.admin.documents import SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import (
    AT_THE_CA,
    GRID_VALUES,
    check_expiry,
    ensure_ca,
    how_to_trust,
    parse_key,
    read_trust,
    refuse_old_bundle,
    report_rotation,
    signing_ca,
    trusts_older_ca,
)
from grid.admin.invitation import Invitation, SharedKeys, read_invitation, write_invitation
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import is_revoked
from grid.seal.chain import authorities
from grid.seal.grant import NO_GRANT, Grant

_KEYS_ID = "_ca/shared-keys.id"
_RETIRED_KEYS = "_ca/retired-keys.ids"
_SHARED_KEYS = "_ca/secrets/gossip.key", "_ca/secrets/affinity.key"
_AT_THE_SITE = "run this where the site's request was made, or restore the file"
_KEY_FORMAT = "it must be 32 raw bytes, as from `openssl rand -out FILE 32`"
GOSSIP_STEPS = ("add", "switch", "finish")


@dataclass(frozen=True, slots=True)
class InviteOptions:
    """The flags of `invite`. What is empty or None stays as in the site's last invitation."""

    seeds: tuple[str, ...] = ()
    region: str | None = None
    zone: str | None = None
    labels: tuple[tuple[str, str], ...] | None = None


def init(folder: GridFolder, site: str, image: str, options: SiteOptions, now: datetime) -> None:
    """Create the grid's CA, its gossip key and its first site."""
    if not folder.has(GRID_VALUES):
        ca = ensure_ca(folder, 1, now)
        for name in _SHARED_KEYS:
            folder.create(name, secrets.token_bytes(32))
        folder.create(GRID_VALUES, documents.grid_values(pem(ca), image))
    else:
        signing_ca(folder, read_trust(folder))
        if folder.has("_ca/issued") and not folder.has(f"_ca/issued/{site}.pem"):
            raise AdminError(
                f"{folder.root} already has a grid; add the site with `grid-admin request {site}`"
            )
        folder.report(f"kept {folder.root / GRID_VALUES}")
    request(folder, site)
    region = None if folder.has(f"{site}/values.yaml") else options.region or None
    invite(folder, site, InviteOptions(region=region), now, is_first=True)
    join(folder, site, options, now)


def request(folder: GridFolder, site: str) -> None:
    """Create the key of a site's CA, and the request to certify it."""
    if not folder.has(f"{site}/request.pem"):
        folder.create(f"{site}/secrets/site-ca.key", pem(new_key()))
    key = folder.read(f"{site}/secrets/site-ca.key", parse_key, _AT_THE_SITE)
    folder.create(f"{site}/request.pem", pem(certificates.request(site, key)))
    folder.report(f"key of {site}: {key_id(key)}")


def invite(
    folder: GridFolder, site: str, options: InviteOptions, now: datetime, *, is_first: bool = False
) -> None:
    """Certify a site's key for its name and its grant, and encrypt the shared keys to it."""
    trust, ledger = read_trust(folder), f"_ca/issued/{site}.pem"
    _refuse_revoked(folder, site, trust)
    asked, key = folder.read(
        f"{site}/request.pem", _parse_request, f"get it from `grid-admin request {site}`"
    )
    if asked.subject != certificates.common_name(site):
        raise AdminError(f"{folder.root / site}/request.pem was made for another site")
    if folder.has(ledger) and folder.read(ledger, _parse_request, AT_THE_CA)[1] != key:
        raise AdminError(
            f"{site} was invited with another key, which stays valid; revoke it and use a new name"
        )
    number, issuer = signing_ca(folder, trust)
    refuse_old_bundle(folder, number)
    check_expiry(folder, issuer[0], now)
    keys = SharedKeys(
        *(folder.read(name, _parse_shared_key, _KEY_FORMAT, is_text=False) for name in _SHARED_KEYS)
    )
    latest, name = _latest_invitation(folder, site), f"{site}/invitation-{number}.json"
    earlier = folder.read(latest, read_invitation, "delete it") if folder.has(latest) else None
    if earlier and not earlier.signer(authorities(trust.ca_bundle)):
        earlier = None
    seeds = options.seeds or (earlier.seeds if earlier else ())
    granted = grants.recorded_grant(folder, site) or (earlier.grant() if earlier else NO_GRANT)
    grant = grants.changed_grant(granted, options.region, options.zone, options.labels)
    _record_keys(folder, keys)
    folder.create(ledger, pem(asked))
    grants.record_grant(folder, site, grant)
    if earlier and (latest, earlier.seeds, earlier.keys_id, earlier.grant()) == (name, seeds, keys.id, grant):
        folder.report(f"kept {folder.root / name}")
    else:
        certificate = certificates.site_ca(key, f"{site}.{trust.domain}", issuer, now, grant)
        folder.write(name, write_invitation(site, key, certificate, seeds, keys, issuer))
    folder.report(f"invited key: {key_id(asked)}\nsigned by CA: {key_id(issuer[0])}")
    _report_grant(folder, site, granted, grant)
    if not (seeds or is_first or folder.has(f"{site}/values.yaml")):
        folder.warn(f"{site} has no seed, so it will find no other site; run this again with --seed")
    if earlier and earlier.keys_id != keys.id:
        folder.report(f"next: if {site} has joined, run `grid-admin rotate-gossip {site} --step add` there")
    report_rotation(folder, trust, number)


def _report_grant(folder: GridFolder, site: str, before: Grant, grant: Grant) -> None:
    folder.report(f"granted: {grants.describe(grant)}")
    if not grant.region:
        folder.report(f"{site} keeps the region that it first states; to decide it here, pass --region")
    if grant != before and folder.has(f"{site}/values.yaml"):
        folder.report(f"next: run `grid-admin renew {site}` there, so that other sites see this grant")
    if grants.takes_back(before, grant):
        folder.warn(
            f"{site} can still present its earlier grant ({grants.describe(before)}); to end that, rotate "
            "the grid's CA or revoke the site"
        )


def _warn_of_other_place(folder: GridFolder, site: str, grant: Grant) -> None:
    """Warn if a site's values lack something that it was granted."""
    name = f"{site}/values.yaml"
    with suppress(AdminError):  # the site may keep its values elsewhere
        if grants.takes_back(grant, folder.read(name, documents.stated_place, "")):
            folder.warn(
                f"{site} is granted {grants.describe(grant)}; set gridSite and siteLabels in "
                f"{folder.root / name} to match"
            )


def join(folder: GridFolder, site: str, options: SiteOptions, now: datetime) -> None:
    """Write a site's Secrets and chart values from its invitation."""
    trust, private, name = read_trust(folder), f"{site}/secrets", f"{site}/values.yaml"
    invitation, issuer = _accept(folder, site, trust)
    keys, cert_manager = _current_keys(folder, invitation, issuer[1]), options.cert_manager
    check_expiry(folder, issuer[0], now)
    grant = invitation.grant()
    if grant.region and options.region not in {"", grant.region} and not folder.has(name):
        raise AdminError(
            f"{site} was invited into the region {grant.region}; omit --region, or get a new invitation"
        )
    if folder.has(name):
        cert_manager = folder.read(name, documents.uses_cert_manager, "correct it or delete it")
        if options.cert_manager and not cert_manager:
            raise AdminError(f"set certManager.enabled: true in {folder.root / name}, and run this again")

    def create_secret(name: str, data: dict[str, bytes]) -> None:
        folder.create(f"{private}/{name}.yaml", documents.secret(name, data))

    folder.create(f"{private}/0-namespace.yaml", documents.namespace())  # kubectl applies files by name
    create_secret("grid-swim-key", {"key": keys.gossip})
    identity, unused = ("site-ca", "site-tls") if cert_manager else ("site-tls", "site-ca")
    if folder.has(f"{private}/{unused}.yaml"):
        folder.warn(f"delete {folder.root / private}/{unused}.yaml, which {identity}.yaml replaces")
    create_secret(identity, _identities(site, trust, issuer, now)[identity])
    site_secrets.warn_of_old_certificate(folder, site, identity, issuer[0], now)
    for secret in ("edge-keys", "public-tls"):
        if folder.has(name) and not folder.has(f"{private}/{secret}.yaml"):
            folder.warn(f"{secret}.yaml is written anew; applying it undoes any change to that Secret")

    folder.create(f"{private}/api-key.header", f"Authorization: Bearer {secrets.token_hex(24)}\n".encode())
    api_key = folder.read(f"{private}/api-key.header", lambda data: data.split()[2], "delete it")
    affinity_key = keys.affinity.hex().encode()
    create_secret("edge-keys", {"api-keys.json": documents.api_keys(api_key), "affinity-key": affinity_key})
    site_secrets.warn_of_old_keys(folder, site, keys)

    if not folder.has(f"{site}/public.crt"):
        folder.create(f"{private}/public.key", pem(new_key()))
    key = folder.read(f"{private}/public.key", parse_key, _AT_THE_SITE)
    folder.create(f"{site}/public.crt", pem(certificates.leaf(key, options.hostname, None, now)))
    public = folder.read(f"{site}/public.crt", bytes, "delete it")
    create_secret("public-tls", {"tls.crt": public, "tls.key": pem(key)})

    values = documents.site_values(site, invitation.seeds, options, grant)
    folder.create(name, values)
    if folder.read(name, bytes, "delete it") != values:
        folder.report(
            f"{folder.root / name} differs from these options; edit it, or delete it and run this again"
        )
    _warn_of_other_place(folder, site, grant)


def renew(folder: GridFolder, site: str, now: datetime) -> None:
    """Replace the Secret with the site's certificate, using a new key and the latest invitation."""
    trust = read_trust(folder)
    invitation, issuer = _accept(folder, site, trust)
    check_expiry(folder, issuer[0], now)
    identities = _identities(site, trust, issuer, now)
    in_use = [name for name in identities if folder.has(f"{site}/secrets/{name}.yaml")]
    if not in_use:
        raise AdminError(f"{site} has no certificate yet; run `grid-admin join {site}`")
    held = {name: site_secrets.read_secret(folder, site, name) for name in in_use}
    site_secrets.replace_data(folder, site, {name: held[name] | identities[name] for name in in_use})
    for name in in_use:
        folder.report(f"next: {site_secrets.apply_command(folder, site, name)}")
    if "site-tls" in held:
        _warn_of_replaced_key(folder, held["site-tls"].get("tls.crt", b""), issuer[0])
    _warn_of_other_place(folder, site, invitation.grant())


def _warn_of_replaced_key(folder: GridFolder, chain: bytes, site_ca: x509.Certificate) -> None:
    """Say that a renewal ends nothing, unless it is part of the CA's rotation, which does."""
    with suppress(ValueError):
        replaced = x509.load_pem_x509_certificates(chain)
        if replaced[-1].issuer == site_ca.issuer:
            folder.warn(
                f"the replaced key stays valid until {replaced[0].not_valid_after_utc:%Y-%m-%d}; if it has "
                "leaked, rotate the grid's CA or revoke the site"
            )


def rotate_gossip(folder: GridFolder, site: str, step: str) -> None:
    """Move a site's gossip Secret one step towards the key of its latest invitation."""
    invitation, issuer = _accept(folder, site, read_trust(folder))
    new = _current_keys(folder, invitation, issuer[1]).gossip
    held = site_secrets.read_secret(folder, site, "grid-swim-key")
    old = next((key for key in held.values() if key != new), None)
    if old is None and step != "finish":
        raise AdminError(
            f"{site} already has the key of its invitation; replace gossip.key and invite it again"
        )
    states = [{"key": old or new, "previous": new}, {"key": new, "previous": old or new}, {"key": new}]
    done, wanted = states.index(held) if held in states else -1, GOSSIP_STEPS.index(step)
    if wanted > done + 1:
        raise AdminError(f"run --step {GOSSIP_STEPS[done + 1]} at every site first")
    site_secrets.replace_data(folder, site, {"grid-swim-key": states[wanted]})
    then = "" if step == "finish" else f"; 30 s after every site has, run --step {GOSSIP_STEPS[wanted + 1]}"
    folder.report(f"next: {site_secrets.apply_command(folder, site, 'grid-swim-key')}{then}")


def new_ca(folder: GridFolder, now: datetime) -> None:
    """Create the CA that follows the one in use. It signs invitations once the bundle has it."""
    trust = read_trust(folder)
    number = signing_ca(folder, trust)[0]
    if trusts_older_ca(folder, trust, number):
        raise AdminError(f"the rotation to CA {number} is not finished: trust.caBundle still has an older CA")
    ensure_ca(folder, number + 1, now)
    folder.report(f"next: {how_to_trust(folder, number + 1)}")


def _accept(folder: GridFolder, site: str, trust: NetworkTrust) -> tuple[Invitation, Issuer]:
    """Verify a site's latest invitation, and return it with the site's CA."""
    key = folder.read(f"{site}/secrets/site-ca.key", parse_key, _AT_THE_SITE)
    _refuse_revoked(folder, site, trust)
    name = _latest_invitation(folder, site)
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


def _latest_invitation(folder: GridFolder, site: str) -> str:
    pattern = f"{site}/invitation-{{}}.json"
    return pattern.format(folder.latest(pattern) or 1)


def _keys_id(folder: GridFolder) -> str:
    return folder.read(_KEYS_ID, lambda data: data.decode().strip(), "get it from `grid-admin invite`")


def _retired_keys(folder: GridFolder) -> list[str]:
    if not folder.has(_RETIRED_KEYS):
        return []
    return folder.read(_RETIRED_KEYS, lambda data: data.decode().split(), "restore it")


def _record_keys(folder: GridFolder, keys: SharedKeys) -> None:
    """Make *keys* the current ones. Keys that were replaced never return, as a revoked site may have them."""
    retired = _retired_keys(folder)
    if keys.id in retired:
        raise AdminError(
            f"{folder.root / _SHARED_KEYS[0]} is older than the grid: it has been replaced; restore the "
            "current one, or make a new one"
        )
    if folder.has(_KEYS_ID):
        current = _keys_id(folder)
        if current == keys.id:
            return
        folder.write(_RETIRED_KEYS, "".join(f"{each}\n" for each in (*retired, current)).encode())
    folder.write(_KEYS_ID, f"{keys.id}\n".encode())


def _current_keys(folder: GridFolder, invitation: Invitation, key: Key) -> SharedKeys:
    is_retired = invitation.keys_id in _retired_keys(folder)
    if is_retired or (folder.has(_KEYS_ID) and _keys_id(folder) != invitation.keys_id):
        raise AdminError(
            f"the invitation has other keys than {folder.root / _KEYS_ID} names; get both from "
            f"`grid-admin invite {invitation.site}`"
        )
    return invitation.shared_keys(key)


def _refuse_revoked(folder: GridFolder, site: str, trust: NetworkTrust) -> None:
    if is_revoked(site, trust):
        raise AdminError(f"{site} is revoked in {folder.root / GRID_VALUES}; join under another name")


def _identities(site: str, trust: NetworkTrust, issuer: Issuer, now: datetime) -> dict[str, dict[str, bytes]]:
    """Return the data of two Secrets: the site's CA for cert-manager, and a certificate with a new key."""
    key = new_key()
    chain = pem(certificates.leaf(key, f"{site}.{trust.domain}", issuer, now)) + pem(issuer[0])
    return {
        "site-ca": {"tls.crt": pem(issuer[0]), "tls.key": pem(issuer[1])},
        "site-tls": {"tls.crt": chain, "tls.key": pem(key), "ca.crt": trust.ca_bundle.encode()},
    }


def _parse_request(data: bytes) -> tuple[x509.CertificateSigningRequest, ec.EllipticCurvePublicKey]:
    asked = x509.load_pem_x509_csr(data)
    key = asked.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name != "secp256r1":
        raise TypeError
    if not asked.is_signature_valid:
        raise ValueError
    return asked, key


def _parse_shared_key(data: bytes) -> bytes:
    if len(data) != 32:
        raise ValueError
    return data
