"""Manage the CAs in a grid's folder: read the trust settings, find the signing CA, guide a rotation."""

from datetime import datetime, timedelta

import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from pydantic import ValidationError

from grid.admin import certificates
from grid.admin.certificates import Issuer, Key, key_id, new_key, pem
from grid.admin.folder import AdminError, GridFolder
from grid.crd.network import NetworkTrust
from grid.mesh.site_trust import is_revoked, revocation_warnings
from grid.seal.chain import authorities

GRID_VALUES = "grid.yaml"
AT_THE_CA = "run this where the grid was created, or restore the file"
_CA = "_ca/ca-{}.crt"
_CA_KEY = "_ca/secrets/ca-{}.key"
SPREAD_TRUST = "run `helm upgrade` at every site (`grid-admin update-trust` without Kubernetes)"
_WARN_BEFORE = timedelta(days=90)


def read_trust(folder: GridFolder) -> NetworkTrust:
    def parse(data: bytes) -> NetworkTrust:
        try:
            trust = NetworkTrust.model_validate(yaml.safe_load(data)["trust"], extra="forbid")
        except ValidationError as invalid:
            _refuse_invalid_trust(folder, invalid)
            raise
        if not authorities(trust.ca_bundle):
            raise ValueError
        return trust

    trust = folder.read(
        GRID_VALUES, parse, "it comes from `grid-admin init` and needs trust.domain and caBundle"
    )
    if warning := next(revocation_warnings(trust), None):
        raise AdminError(f"{folder.root / GRID_VALUES}: {warning}")
    return trust


def _refuse_invalid_trust(folder: GridFolder, invalid: ValidationError) -> None:
    """Raise AdminError if the `trust` settings have an unknown field or an invalid grant.

    Ignoring such an error, such as a misspelt `revokedSites`, would leave a site trusted by mistake.
    """
    for error in invalid.errors():
        where = f"{folder.root / GRID_VALUES}: trust.{'.'.join(map(str, error['loc']))}"
        if error["type"] == "extra_forbidden":
            raise AdminError(f"{where} is an unknown field; correct or remove it") from None
        if error["loc"][:1] == ("grants",):
            raise AdminError(f"{where}: {error['msg']}") from None


def signing_ca(folder: GridFolder, trust: NetworkTrust) -> tuple[int, Issuer]:
    """Return the number, certificate and key of the newest CA in the folder that *trust* lists.

    Raises AdminError if there is none, or its key is wrong.
    """
    for number in range(folder.latest(_CA), 0, -1):
        ca = folder.read(_CA.format(number), x509.load_pem_x509_certificate, AT_THE_CA)
        if ca in authorities(trust.ca_bundle):
            key = folder.read(_CA_KEY.format(number), parse_key, AT_THE_CA)
            if key_id(key) != key_id(ca):
                raise AdminError(f"{folder.root / _CA_KEY.format(number)} is not that CA's key; restore it")
            return number, (ca, key)
    raise AdminError(f"{folder.root}/_ca has no CA of trust.caBundle; {AT_THE_CA}")


def ensure_ca(folder: GridFolder, number: int, now: datetime) -> x509.Certificate:
    if not folder.has(_CA.format(number)):
        folder.create(_CA_KEY.format(number), pem(new_key()))
    key = folder.read(_CA_KEY.format(number), parse_key, AT_THE_CA)
    folder.create(_CA.format(number), pem(certificates.grid_ca(key, now)))
    return folder.read(_CA.format(number), x509.load_pem_x509_certificate, AT_THE_CA)


def how_to_trust(folder: GridFolder, number: int) -> str:
    return (
        f"add {folder.root / _CA.format(number)} to trust.caBundle in {folder.root / GRID_VALUES}, indented "
        f"like the CA that is there; {SPREAD_TRUST}; then invite each site again"
    )


def trusts_older_ca(folder: GridFolder, trust: NetworkTrust, number: int) -> bool:
    names = filter(folder.has, map(_CA.format, range(1, number)))
    older = (folder.read(name, x509.load_pem_x509_certificate, AT_THE_CA) for name in names)
    return any(ca in authorities(trust.ca_bundle) for ca in older)


def report_rotation(folder: GridFolder, trust: NetworkTrust, number: int) -> None:
    """Tell the administrator the next steps of a CA rotation, if one is under way.

    *number* identifies the CA that currently signs invitations, as in `ca-N.crt`.
    """
    if (newest := folder.latest(_CA)) > number:
        folder.warn(f"CA {newest} signs nothing yet: {how_to_trust(folder, newest)}")
    elif trusts_older_ca(folder, trust, number):
        sites = sorted(path.stem for path in folder.root.glob("_ca/issued/*.pem"))
        waiting = [
            site
            for site in sites
            if not (is_revoked(site, trust) or folder.has(f"{site}/invitation-{number}.json"))
        ]
        folder.report(
            f"next: invite {', '.join(waiting)} too, and keep the old CA in trust.caBundle"
            if waiting
            else "next: at each site, run `renew` and apply its Secret; only then remove the old CA from "
            f"trust.caBundle, and {SPREAD_TRUST}"
        )


def parse_key(data: bytes) -> Key:
    if not isinstance(key := load_pem_private_key(data, None), Key):
        raise TypeError
    return key


def check_expiry(folder: GridFolder, ca: x509.Certificate, now: datetime) -> None:
    """Raise AdminError if the CA *ca* has expired, and warn if it expires within 90 days."""
    end = ca.not_valid_after_utc
    remedy = "rotate it, beginning with `grid-admin new-ca` where the grid was created"
    if end <= now:
        raise AdminError(f"the grid's CA expired on {end:%Y-%m-%d}; {remedy}")
    if end - now < _WARN_BEFORE:
        folder.warn(f"the grid's CA expires on {end:%Y-%m-%d}; {remedy}")


def refuse_old_bundle(folder: GridFolder, number: int) -> None:
    """Raise AdminError if the folder has an invitation from a CA newer than CA *number*.

    That means that `grid.yaml` is an outdated copy, whose bundle lacks the newer CA.
    """
    for later in range(number + 1, folder.latest(_CA) + 1):
        for invitation in sorted(folder.root.glob(f"*/invitation-{later}.json")):
            raise AdminError(
                f"{folder.root / GRID_VALUES} is older than {invitation}: its trust.caBundle lacks "
                f"CA {later}; get the current file, or delete that CA's invitations to abandon its rotation"
            )
