"""Record each site's grant (region, zone and labels), so that later invitations repeat it."""

import json
import re
from typing import Final

from grid.admin.folder import AdminError, GridFolder
from grid.contract.names import LABEL_AUTO_DISCOVERED, LABEL_MANAGED_BY, LABEL_NETWORK
from grid.seal.grant import MAX_GRANT_LENGTH, NO_GRANT, Grant, parse_grant

_WORD: Final = r"[A-Za-z0-9](?:[-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_DNS_LABEL: Final = r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?"
_LABEL: Final = re.compile(rf"((?:(?=[^/]{{1,253}}/){_DNS_LABEL}(?:\.{_DNS_LABEL})*/)?{_WORD})=({_WORD})")
_OPERATORS_LABELS: Final = (LABEL_AUTO_DISCOVERED, LABEL_MANAGED_BY, LABEL_NETWORK)


def parse_label(text: str) -> tuple[str, str] | None:
    """Split a Kubernetes label NAME=VALUE into its name and value.

    Returns None if the label is invalid, its value is empty, or its name is one that the Grid operator sets.
    """
    found = _LABEL.fullmatch(text)
    if found is None or found[1] in _OPERATORS_LABELS:
        return None
    return found[1], found[2]


def recorded_grant(folder: GridFolder, site: str) -> Grant | None:
    """Return the region, zone and labels last granted to a site, or None if the CA has no such record."""
    name = _record(site)
    if not folder.has(name):
        return None
    return folder.read(name, lambda data: parse_grant(data.decode().strip()), "restore it")


def record_grant(folder: GridFolder, site: str, grant: Grant) -> None:
    if grant != (recorded_grant(folder, site) or NO_GRANT):
        folder.write(_record(site), f"{grant.uri()}\n".encode())


def changed_grant(
    before: Grant, region: str | None, zone: str | None, labels: tuple[tuple[str, str], ...] | None
) -> Grant:
    """Return *before* with the given region, zone and labels. A None argument keeps the old value."""
    grant = Grant(
        before.region if region is None else region,
        before.zone if zone is None else zone,
        before.labels if labels is None else tuple(sorted(dict(labels).items())),
    )
    if len(grant.uri()) > MAX_GRANT_LENGTH:
        raise AdminError(f"a certificate holds a grant of {MAX_GRANT_LENGTH} characters; use fewer labels")
    return grant


def takes_back(before: Grant, after: Grant) -> bool:
    """Return whether *before* grants a region, zone or label that *after* does not."""
    if before.region not in {"", after.region} or before.zone not in {"", after.zone}:
        return True
    return not set(before.labels) <= set(after.labels)


def describe(grant: Grant) -> str:
    parts = [f"region {grant.region}" if grant.region else "no region"]
    if grant.zone:
        parts.append(f"zone {grant.zone}")
    parts += [f"label {name}={value}" for name, value in grant.labels]
    return ", ".join(parts)


def as_entry(site: str, grant: Grant) -> str:
    """Return a site's grant as one line of JSON, to paste into the list `trust.grants`."""
    labels = [f"{name}={value}" for name, value in grant.labels]
    entry = {"site": site, "region": grant.region, "zone": grant.zone, "labels": labels}
    return json.dumps({name: value for name, value in entry.items() if value}, ensure_ascii=False)


def _record(site: str) -> str:
    return f"_ca/issued/{site}.grant"
