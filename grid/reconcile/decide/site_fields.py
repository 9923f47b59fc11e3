"""Build the operator's writes to a GridSite's spec and labels, leaving alone the fields that others set."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from grid.contract.names import LABEL_AUTO_DISCOVERED, LABEL_MANAGED_BY, LABEL_NETWORK
from grid.crd.ownership import FieldPath
from grid.crd.site import GridSite
from grid.reconcile.actions import WriteSite
from grid.seal.grant import Grant

NETWORK: Final = ("spec", "gridNetworkRef")
ROLE: Final = ("spec", "role")
REGION: Final = ("spec", "region")
ZONE: Final = ("spec", "zone")
SOVEREIGNTY_ZONE: Final = ("spec", "sovereigntyZone")
ADDRESS: Final = ("spec", "gatewayEndpoint", "address")
TLS_MODE: Final = ("spec", "gatewayEndpoint", "tls", "mode")
SERVER_NAME: Final = ("spec", "gatewayEndpoint", "tls", "serverName")
_LABELS: Final = (LABEL_MANAGED_BY, LABEL_NETWORK, LABEL_AUTO_DISCOVERED)

# An empty value means that the field should not be set.
type Fields = Mapping[FieldPath, str]


def label(name: str) -> FieldPath:
    return ("metadata", "labels", name)


def is_discovered(site: GridSite) -> bool:
    return site.metadata.labels.get(LABEL_AUTO_DISCOVERED) == "true"


def new_site(name: str, fields: Fields) -> WriteSite:
    return WriteSite(name, *_spec_and_labels(fields))


def site_update(site: GridSite, wanted: Fields) -> Iterator[WriteSite]:
    """Yield a server-side apply that sets the *wanted* fields of a GridSite, if any needs changing.

    Fields that a person or another tool has set are left alone, and an empty wanted value in the spec causes
    no write by itself.

    A write is also yielded if the operator shares a field's ownership with another field manager. That would
    make the other's next change a conflict, so the operator gives the field up. Each write repeats the
    operator's remaining fields, or server-side apply would remove them.
    """
    metadata, current = site.metadata, _current(site)
    current = dict.fromkeys(wanted, "") | current
    declared = metadata.declared
    free = {
        path: value
        for path, value in wanted.items()
        if path not in declared and (path in metadata.ours or not current[path] or is_discovered(site))
    }
    is_shared = any(path in current for path in metadata.ours & metadata.theirs)
    differs = any(_must_change(path, current[path], value) for path, value in free.items())
    if is_shared or differs:
        kept = {path: current[path] for path in metadata.ours - metadata.theirs if path in current}
        yield WriteSite(
            metadata.name, *_spec_and_labels(kept | free), metadata.uid, metadata.resource_version
        )


def labels_of(grant: Grant) -> dict[FieldPath, str]:
    """Return the labels granted to a site as GridSite field paths, without the operator's own labels."""
    return {label(name): value for name, value in grant.labels if name not in _LABELS}


def granted_labels(site: GridSite) -> list[FieldPath]:
    """Return the field paths of the GridSite's labels that the operator has set from the site's grant."""
    return [path for path in site.metadata.ours if _is_granted_label(path)]


def _is_granted_label(path: FieldPath) -> bool:
    return path[:-1] == ("metadata", "labels") and path[-1] not in _LABELS


def _must_change(path: FieldPath, current: str, wanted: str) -> bool:
    if _is_granted_label(path):
        return wanted != current
    return path[0] == "spec" and bool(wanted) and wanted != current


def _current(site: GridSite) -> dict[FieldPath, str]:
    """Return the value of every field that the operator ever sets."""
    spec, endpoint = site.spec, site.spec.gateway_endpoint
    return {
        NETWORK: spec.grid_network_ref,
        ROLE: spec.role,
        REGION: spec.region or "",
        ZONE: spec.zone or "",
        SOVEREIGNTY_ZONE: spec.sovereignty_zone or "",
        ADDRESS: endpoint.address if endpoint else "",
        TLS_MODE: endpoint.tls.mode if endpoint else "",
        SERVER_NAME: (endpoint.tls.server_name or "") if endpoint else "",
        **dict.fromkeys(map(label, _LABELS), ""),
        **{label(name): value for name, value in site.metadata.labels.items()},
    }


def _spec_and_labels(fields: Fields) -> tuple[dict[str, Any], dict[str, str]]:
    document: dict[str, Any] = {"spec": {}, "metadata": {"labels": {}}}
    for (*parents, name), value in fields.items():
        if value:
            inner = document
            for parent in parents:
                inner = inner.setdefault(parent, {})
            inner[name] = value
    return document["spec"], document["metadata"]["labels"]
