"""The commands of grid-admin. Each can be run again, and none replaces a CA's key or a values file."""

from __future__ import annotations

import secrets
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from grid.admin import certificates, documents, grants, host, host_documents, site_secrets
from grid.admin.certificates import Issuer, Key, key_id, new_key, pem
from grid.admin.documents import SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.grid_ca import (
    AT_THE_CA,
    GRID_VALUES,
    SPREAD_TRUST,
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
from grid.mesh.site_trust import is_revoked, listed_grants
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
    _refuse_other_platform(folder, site, options)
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
    region = None if _has_joined(folder, site) else options.region or None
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
    _warn_of_earlier_grant(folder, site, trust, granted, grant)
    if not (seeds or is_first or _has_joined(folder, site)):
        folder.warn(f"{site} has no seed, so it will find no other site; run this again with --seed")
    if earlier and earlier.keys_id != keys.id:
        folder.report(f"next: if {site} has joined, run `grid-admin rotate-gossip {site} --step add` there")
    report_rotation(folder, trust, number)


def _has_joined(folder: GridFolder, site: str) -> bool:
    return folder.has(f"{site}/values.yaml") or host.is_host(folder, site)


def _report_grant(folder: GridFolder, site: str, before: Grant, grant: Grant) -> None:
    folder.report(f"granted: {grants.describe(grant)}")
    if not grant.region:
        folder.report(f"{site} keeps the region that it first states; to decide it here, pass --region")
    if grant != before and _has_joined(folder, site):
        folder.report(f"next: run `grid-admin renew {site}` there, so that other sites see this grant")


def _warn_of_earlier_grant(
    folder: GridFolder, site: str, trust: NetworkTrust, before: Grant, grant: Grant
) -> None:
    """Warn if other sites may go on using another grant than the new one."""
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


def _warn_of_other_place(folder: GridFolder, site: str, grant: Grant) -> None:
    """Warn if a site's values lack something that it was granted."""
    if host.is_host(folder, site):
        name, parse, fields = f"{site}/{host_documents.SITE}", host_documents.stated_place, "the GridSite"
    else:
        name, parse, fields = f"{site}/values.yaml", documents.stated_place, "gridSite and siteLabels"
    with suppress(AdminError):  # the site may keep its values elsewhere
        if grants.takes_back(grant, folder.read(name, parse, "")):
            folder.warn(
                f"{site} is granted {grants.describe(grant)}; set {fields} in {folder.root / name} to match"
            )


def join(folder: GridFolder, site: str, options: SiteOptions, now: datetime) -> None:
    """Write a site's Secrets from its invitation, and its chart values or the files of a machine."""
    _refuse_other_platform(folder, site, options)
    trust = read_trust(folder)
    invitation, issuer = _accept(folder, site, trust)
    keys = _current_keys(folder, invitation, issuer[1])
    check_expiry(folder, issuer[0], now)
    grant = invitation.grant()
    if grant.region and options.region not in {"", grant.region} and not _has_joined(folder, site):
        raise AdminError(
            f"{site} was invited into the region {grant.region}; omit --region, or get a new invitation"
        )
    identity, unused = "site-tls", "site-ca"
    if _uses_cert_manager(folder, site, options):
        identity, unused = unused, identity

    site_secrets.create_secret(folder, site, "grid-swim-key", {"key": keys.gossip})
    if folder.has(site_secrets.secret_file(site, unused)):
        folder.warn(
            f"delete {folder.root / site_secrets.secret_file(site, unused)}, which {identity}.yaml replaces"
        )
    site_secrets.create_secret(folder, site, identity, _identities(site, trust, issuer, now)[identity])
    site_secrets.warn_of_old_certificate(folder, site, identity, issuer[0], now)
    if options.host is None:
        _write_cluster_files(folder, invitation, options, keys, now)
    else:
        if options.host.has_edge:
            edge_files = _edge_files(folder, site, options, keys, now)
            for name in ("api-keys.json", "affinity-key"):
                folder.create(f"{site}/secrets/{name}", edge_files["edge-keys"][name])
        host.write_files(folder, invitation, trust, options, options.host)
    site_secrets.warn_of_old_keys(folder, site, keys)
    _warn_of_other_place(folder, site, grant)


def _refuse_other_platform(folder: GridFolder, site: str, options: SiteOptions) -> None:
    if options.host is None and host.is_host(folder, site):
        raise AdminError(f"{site} runs without Kubernetes; pass --host with its address")
    if options.host is not None and folder.has(f"{site}/values.yaml"):
        raise AdminError(f"{site} has chart values, so it runs on Kubernetes; omit --host, or use a new name")


def _uses_cert_manager(folder: GridFolder, site: str, options: SiteOptions) -> bool:
    name = f"{site}/values.yaml"
    if not folder.has(name):
        return options.cert_manager
    is_enabled = folder.read(name, documents.uses_cert_manager, "correct it or delete it")
    if options.cert_manager and not is_enabled:
        raise AdminError(f"set certManager.enabled: true in {folder.root / name}, and run this again")
    return is_enabled


def _write_cluster_files(
    folder: GridFolder, invitation: Invitation, options: SiteOptions, keys: SharedKeys, now: datetime
) -> None:
    site = invitation.site
    name = f"{site}/values.yaml"
    folder.create(f"{site}/secrets/0-namespace.yaml", documents.namespace())  # kubectl applies files by name
    for secret, data in _edge_files(folder, site, options, keys, now).items():
        if folder.has(name) and not folder.has(site_secrets.secret_file(site, secret)):
            folder.warn(f"{secret}.yaml is written anew; applying it undoes any change to that Secret")
        site_secrets.create_secret(folder, site, secret, data)
    folder.create_editable(name, documents.site_values(site, invitation.seeds, options, invitation.grant()))


def _edge_files(
    folder: GridFolder, site: str, options: SiteOptions, keys: SharedKeys, now: datetime
) -> dict[str, dict[str, bytes]]:
    """Create an edge's first API key and public certificate, and return the data of its two Secrets."""
    private = f"{site}/secrets"
    folder.create(f"{private}/api-key.header", f"Authorization: Bearer {secrets.token_hex(24)}\n".encode())
    api_key = folder.read(f"{private}/api-key.header", lambda data: data.split()[2], "delete it")
    if not folder.has(f"{site}/public.crt"):
        folder.create(f"{private}/public.key", pem(new_key()))
    key = folder.read(f"{private}/public.key", parse_key, _AT_THE_SITE)
    folder.create(f"{site}/public.crt", pem(certificates.leaf(key, options.hostname, None, now)))
    public = folder.read(f"{site}/public.crt", bytes, "delete it")
    return {
        "edge-keys": {
            "api-keys.json": documents.api_keys(api_key),
            "affinity-key": keys.affinity.hex().encode(),
        },
        "public-tls": {"tls.crt": public, "tls.key": pem(key)},
    }


def update_trust(folder: GridFolder, site: str) -> None:
    """Give a site without Kubernetes the grid's current CAs and revocations."""
    if not host.is_host(folder, site):
        raise AdminError(
            f"{folder.root / site} has no {host_documents.NETWORK}; run this on that machine, or "
            "`helm upgrade` for a site on Kubernetes"
        )
    trust = read_trust(folder)
    _accept(folder, site, trust)
    host.replace_trust(folder, site, trust)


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
        folder.report(site_secrets.how_to_apply(folder, site, name))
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
    folder.report(site_secrets.how_to_apply(folder, site, "grid-swim-key") + then)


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
