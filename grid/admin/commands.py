"""The commands of grid-admin. Each can be run again, and none replaces a CA's key or a values file."""

from __future__ import annotations

import secrets
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from grid.admin import certificates, documents, grants
from grid.admin.certificates import Issuer, Key, key_id, new_key, pem
from grid.admin.documents import SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.invitation import Invitation, SharedKeys, read_invitation, write_invitation
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import is_revoked, revocation_warnings
from grid.seal.chain import authorities
from grid.seal.grant import NO_GRANT, Grant

_GRID, _KEYS_ID = "grid.yaml", "_ca/shared-keys.id"
_SHARED_KEYS = "_ca/secrets/gossip.key", "_ca/secrets/affinity.key"
_CA, _CA_KEY = "_ca/ca-{}.crt", "_ca/secrets/ca-{}.key"
_AT_THE_CA = "run this where the grid was created, or restore the file"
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
    if not folder.has(_GRID):
        ca = _ensure_ca(folder, 1, now)
        for name in _SHARED_KEYS:
            folder.create(name, secrets.token_bytes(32))
        folder.create(_GRID, documents.grid_values(pem(ca), image))
    else:
        _signing_ca(folder, _trust(folder))
        if folder.has("_ca/issued") and not folder.has(f"_ca/issued/{site}.pem"):
            raise AdminError(
                f"{folder.root} already has a grid; add the site with `grid-admin request {site}`"
            )
        folder.report(f"kept {folder.root / _GRID}")
    request(folder, site)
    region = None if folder.has(f"{site}/values.yaml") else options.region or None
    invite(folder, site, InviteOptions(region=region), now, is_first=True)
    join(folder, site, options, now)


def request(folder: GridFolder, site: str) -> None:
    """Create the key of a site's CA, and the request to certify it."""
    if not folder.has(f"{site}/request.pem"):
        folder.create(f"{site}/secrets/site-ca.key", pem(new_key()))
    key = folder.read(f"{site}/secrets/site-ca.key", _parse_key, _AT_THE_SITE)
    folder.create(f"{site}/request.pem", pem(certificates.request(site, key)))
    folder.report(f"key of {site}: {key_id(key)}")


def invite(
    folder: GridFolder, site: str, options: InviteOptions, now: datetime, *, is_first: bool = False
) -> None:
    """Certify a site's key for its name and its grant, and encrypt the shared keys to it."""
    trust, ledger = _trust(folder), f"_ca/issued/{site}.pem"
    _refuse_revoked(folder, site, trust)
    asked, key = folder.read(
        f"{site}/request.pem", _parse_request, f"get it from `grid-admin request {site}`"
    )
    if asked.subject != certificates.common_name(site):
        raise AdminError(f"{folder.root / site}/request.pem was made for another site")
    if folder.has(ledger) and folder.read(ledger, _parse_request, _AT_THE_CA)[1] != key:
        raise AdminError(
            f"{site} was invited with another key, which stays valid; revoke it and use a new name"
        )
    number, issuer = _signing_ca(folder, trust)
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
    folder.create(ledger, pem(asked))
    grants.record_grant(folder, site, grant)
    if not folder.has(_KEYS_ID) or _keys_id(folder) != keys.id:
        folder.write(_KEYS_ID, f"{keys.id}\n".encode())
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
    _report_ca_rotation(folder, trust, number)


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
    trust, private, name = _trust(folder), f"{site}/secrets", f"{site}/values.yaml"
    invitation, issuer = _accept(folder, site, trust)
    keys, cert_manager = _current_keys(folder, invitation, issuer[1]), options.cert_manager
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
    with suppress(AdminError):  # the file may be encrypted
        if folder.read(f"{private}/grid-swim-key.yaml", documents.secret_data, "") != {"key": keys.gossip}:
            folder.warn(f"{site} still has an older gossip key; see `grid-admin rotate-gossip --help`")
    identity, unused = ("site-ca", "site-tls") if cert_manager else ("site-tls", "site-ca")
    if folder.has(f"{private}/{unused}.yaml"):
        folder.warn(f"delete {folder.root / private}/{unused}.yaml, which {identity}.yaml replaces")
    create_secret(identity, _identities(site, trust, issuer, now)[identity])

    folder.create(f"{private}/api-key.header", f"Authorization: Bearer {secrets.token_hex(24)}\n".encode())
    api_key = folder.read(f"{private}/api-key.header", lambda data: data.split()[2], "delete it")
    affinity_key = keys.affinity.hex().encode()
    create_secret("edge-keys", {"api-keys.json": documents.api_keys(api_key), "affinity-key": affinity_key})

    if not folder.has(f"{site}/public.crt"):
        folder.create(f"{private}/public.key", pem(new_key()))
    key = folder.read(f"{private}/public.key", _parse_key, _AT_THE_SITE)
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
    trust = _trust(folder)
    invitation, issuer = _accept(folder, site, trust)
    identities = _identities(site, trust, issuer, now)
    in_use = [name for name in identities if folder.has(f"{site}/secrets/{name}.yaml")]
    if not in_use:
        raise AdminError(f"{site} has no certificate yet; run `grid-admin join {site}`")
    for name in in_use:
        folder.write(f"{site}/secrets/{name}.yaml", documents.secret(name, identities[name]))
    _warn_of_other_place(folder, site, invitation.grant())


def rotate_gossip(folder: GridFolder, site: str, step: str) -> None:
    """Move a site's gossip Secret one step towards the key of its latest invitation."""
    invitation, issuer = _accept(folder, site, _trust(folder))
    new, name = _current_keys(folder, invitation, issuer[1]).gossip, f"{site}/secrets/grid-swim-key.yaml"
    held = folder.read(name, documents.secret_data, f"decrypt it, or run `grid-admin join {site}`")
    old = next((key for key in held.values() if key != new), None)
    if old is None and step != "finish":
        raise AdminError(
            f"{site} already has the key of its invitation; replace gossip.key and invite it again"
        )
    states = [{"key": old or new, "previous": new}, {"key": new, "previous": old or new}, {"key": new}]
    done, wanted = states.index(held) if held in states else -1, GOSSIP_STEPS.index(step)
    if wanted > done + 1:
        raise AdminError(f"run --step {GOSSIP_STEPS[done + 1]} at every site first")
    folder.write(name, documents.secret("grid-swim-key", states[wanted]))
    then = "" if step == "finish" else f"; 30 s after every site has, run --step {GOSSIP_STEPS[wanted + 1]}"
    folder.report(f"next: apply {folder.root / site}/secrets{then}")


def new_ca(folder: GridFolder, now: datetime) -> None:
    """Create the CA that follows the one in use. It signs invitations once the bundle has it."""
    trust = _trust(folder)
    number = _signing_ca(folder, trust)[0]
    if _trusts_older_ca(folder, trust, number):
        raise AdminError(f"the rotation to CA {number} is not finished: trust.caBundle still has an older CA")
    _ensure_ca(folder, number + 1, now)
    folder.report(f"next: {_how_to_trust(folder, number + 1)}")


def _how_to_trust(folder: GridFolder, number: int) -> str:
    return (
        f"add {folder.root / _CA.format(number)} to trust.caBundle in {folder.root / _GRID}, indented like "
        "the CA that is there; run `helm upgrade` at every site; then invite each site again"
    )


def _trusts_older_ca(folder: GridFolder, trust: NetworkTrust, number: int) -> bool:
    names = filter(folder.has, map(_CA.format, range(1, number)))
    older = (folder.read(name, x509.load_pem_x509_certificate, _AT_THE_CA) for name in names)
    return any(ca in authorities(trust.ca_bundle) for ca in older)


def _report_ca_rotation(folder: GridFolder, trust: NetworkTrust, number: int) -> None:
    """Say what is left of a rotation, if one is under way. CA *number* signs invitations."""
    if (newest := folder.latest(_CA)) > number:
        folder.warn(f"CA {newest} signs nothing yet: {_how_to_trust(folder, newest)}")
    elif _trusts_older_ca(folder, trust, number):
        sites = sorted(path.stem for path in folder.root.glob("_ca/issued/*.pem"))
        waiting = [
            site
            for site in sites
            if not (is_revoked(site, trust) or folder.has(f"{site}/invitation-{number}.json"))
        ]
        folder.report(
            f"next: invite {', '.join(waiting)} too, and keep the old CA in trust.caBundle"
            if waiting
            else "next: at each site, run `renew` and apply its Secrets; only then remove the old CA from "
            "trust.caBundle, and run `helm upgrade` at every site"
        )


def _ensure_ca(folder: GridFolder, number: int, now: datetime) -> x509.Certificate:
    if not folder.has(_CA.format(number)):
        folder.create(_CA_KEY.format(number), pem(new_key()))
    key = folder.read(_CA_KEY.format(number), _parse_key, _AT_THE_CA)
    folder.create(_CA.format(number), pem(certificates.grid_ca(key, now)))
    return folder.read(_CA.format(number), x509.load_pem_x509_certificate, _AT_THE_CA)


def _signing_ca(folder: GridFolder, trust: NetworkTrust) -> tuple[int, Issuer]:
    """Return the newest CA that the grid trusts, with its number."""
    for number in range(folder.latest(_CA), 0, -1):
        ca = folder.read(_CA.format(number), x509.load_pem_x509_certificate, _AT_THE_CA)
        if ca in authorities(trust.ca_bundle):
            key = folder.read(_CA_KEY.format(number), _parse_key, _AT_THE_CA)
            if key_id(key) != key_id(ca):
                raise AdminError(f"{folder.root / _CA_KEY.format(number)} is not that CA's key; restore it")
            return number, (ca, key)
    raise AdminError(f"{folder.root}/_ca has no CA of trust.caBundle; {_AT_THE_CA}")


def _accept(folder: GridFolder, site: str, trust: NetworkTrust) -> tuple[Invitation, Issuer]:
    """Verify a site's latest invitation, and return it with the site's CA."""
    key = folder.read(f"{site}/secrets/site-ca.key", _parse_key, _AT_THE_SITE)
    _refuse_revoked(folder, site, trust)
    name = _latest_invitation(folder, site)
    invitation = folder.read(name, read_invitation, f"get it from `grid-admin invite {site}`")
    if (signer := invitation.signer(authorities(trust.ca_bundle))) is None:
        raise AdminError(f"{folder.root / name} was altered, or its CA is not in {folder.root / _GRID}")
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


def _current_keys(folder: GridFolder, invitation: Invitation, key: Key) -> SharedKeys:
    if folder.has(_KEYS_ID) and _keys_id(folder) != invitation.keys_id:
        raise AdminError(
            f"the invitation has other keys than {folder.root / _KEYS_ID} names; get both from "
            f"`grid-admin invite {invitation.site}`"
        )
    return invitation.shared_keys(key)


def _refuse_revoked(folder: GridFolder, site: str, trust: NetworkTrust) -> None:
    if is_revoked(site, trust):
        raise AdminError(f"{site} is revoked in {folder.root / _GRID}; join under another name")


def _identities(site: str, trust: NetworkTrust, issuer: Issuer, now: datetime) -> dict[str, dict[str, bytes]]:
    """Return the data of two Secrets: the site's CA for cert-manager, and a certificate with a new key."""
    key = new_key()
    chain = pem(certificates.leaf(key, f"{site}.{trust.domain}", issuer, now)) + pem(issuer[0])
    return {
        "site-ca": {"tls.crt": pem(issuer[0]), "tls.key": pem(issuer[1])},
        "site-tls": {"tls.crt": chain, "tls.key": pem(key), "ca.crt": trust.ca_bundle.encode()},
    }


def _trust(folder: GridFolder) -> NetworkTrust:
    def parse(data: bytes) -> NetworkTrust:
        trust = NetworkTrust.model_validate(yaml.safe_load(data)["trust"])
        if not authorities(trust.ca_bundle):
            raise ValueError
        return trust

    trust = folder.read(_GRID, parse, "it comes from `grid-admin init` and needs trust.domain and caBundle")
    if warning := next(revocation_warnings(trust), None):
        raise AdminError(f"{folder.root / _GRID}: {warning}")
    return trust


def _parse_key(data: bytes) -> Key:
    if not isinstance(key := load_pem_private_key(data, None), Key):
        raise TypeError
    return key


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
