"""Read the snapshot of a site without Kubernetes: its folder, and whether its processes answer."""

import shutil
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import replace
from datetime import datetime
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import yaml
from msgspec import UNSET

from grid.admin.folder import AdminError
from grid.admin.host_documents import LOOPBACK_OF_WILDCARD
from grid.admin.status.public_side import add_certificate, add_key_sharing, certificate_paths
from grid.admin.status.snapshot import Snapshot
from grid.contract.status import FULL_QUERY, GatewayStatus, StatusRejected, read_status
from grid.crd.declared_prices import gateway_renames
from grid.crd.gateway_conditions import gateway_conditions
from grid.crd.gateway_report import gateway_report
from grid.folder import layout, state
from grid.folder.layout import FolderError
from grid.folder.objects import ObjectKey, StoredObject
from grid.folder.settings_file import read_variables
from grid.kube.api import CONFIG_MAP
from grid.mesh.addresses import join, split

_TIMEOUT_S = 5.0
_CONFIG_REJECTED = "praxis_config_rejected 1.0"
_DEFAULT_ADMIN_ADDRESS = "127.0.0.1:9090"


def read_machine(root: Path, now: datetime) -> Snapshot:
    """Read the snapshot of the site whose folder is *root* on this machine. Raises AdminError."""
    try:
        variables = read_variables(root)
        objects = state.load(root)
        is_disk_full = shutil.disk_usage(root / layout.STATE).free == 0
    except FolderError as error:
        raise AdminError(str(error)) from None
    except OSError as error:
        raise AdminError(f"cannot read {error.filename or root}: {error.strerror}") from None
    snapshot = Snapshot(f"Seen from {variables.get('GRID_SITE', root.name)} ({root})")
    if is_disk_full:
        snapshot.problems.append(
            f"the disk of {root / layout.STATE} is full, so the operator can record nothing"
        )
    address = variables.get("GRID_ADMIN_ADDR", _DEFAULT_ADMIN_ADDRESS)
    reasons = _unready_reasons(address)
    # Without a running operator, the statuses in the folder may be outdated, so none of them is shown.
    if reasons is None:
        snapshot.problems.append(
            f"the operator is not running: nothing answers at {address}; start it, or read its log"
        )
    else:
        snapshot.problems += [f"not applied: {reason}" for reason in reasons]
        _add_objects(snapshot, objects)
    for name in ("provider", "edge"):
        _ask_gateway(snapshot, name, root / f"{name}.yaml", now)
    return snapshot


def _add_objects(snapshot: Snapshot, objects: Mapping[ObjectKey, StoredObject]) -> None:
    documents = {key: stored.served(version=1) for key, stored in objects.items() if stored.content()}
    for key, document in documents.items():
        snapshot.add(key.plural, document)
    for status in snapshot.overlay_statuses():
        key = ObjectKey(CONFIG_MAP.plural, status.namespace, status.config_map_name)
        snapshot.add_gateway(status, documents.get(key, {}))


def _ask_gateway(snapshot: Snapshot, name: str, config: Path, now: datetime) -> None:
    """Query the admin port of this machine's `edge` or `provider` gateway, and add the result to *snapshot*.

    The gateway's own status is more recent than the operator's record, and replaces it. Nothing is asked if
    *config* is missing, has no admin address, or takes that address from an environment variable.
    """
    try:
        settings = yaml.safe_load(config.read_bytes())
        if name == "edge":
            snapshot.edge_url = _url_of(settings["listeners"][0])
            _add_public_side(snapshot, settings, config.parent, now)
        else:
            _add_unenforced_caps(snapshot, settings, config)
            snapshot.renames = gateway_renames(settings)
        address = str(settings["admin"]["address"])
        readiness = str(settings["admin"].get("readiness_address"))
    except FileNotFoundError, KeyError:  # the site has no such gateway, or it has no admin port
        return
    except OSError, AttributeError, TypeError, ValueError, IndexError, RecursionError, yaml.YAMLError:
        snapshot.problems.append(f"{config} cannot be read; `praxis-edge -t -c {config}` says why")
        return
    # The address refers to an environment variable, and only the gateway's own process has its value.
    if "${" in address:
        return
    status = _read_status(address)
    if_silent = f"nothing answers at {address}; start it, or read its log"
    views = [view for view in snapshot.gateways if view.name == name]
    for view in views:
        report = gateway_report(status, view.overlay.candidates)
        snapshot.gateways[snapshot.gateways.index(view)] = replace(view, report=report, if_silent=if_silent)
        _add_limits(snapshot, (view.namespace, name), status)
    if not views and status is None:
        snapshot.problems.append(f"the {name} gateway is not running: {if_silent}")
    elif not views and status is not None and status.not_ready:
        snapshot.problems.append(f"the {name} gateway is not ready: {'; '.join(status.not_ready)}")
    if status is not None and _is_silent(readiness):
        snapshot.problems.append(f"not applied: restart the {name} gateway to serve /readyz at {readiness}")
    metrics = _get(address, "/metrics") if status is not None else None
    if metrics is not None and _CONFIG_REJECTED in metrics[1].splitlines():
        why = f"the {name} gateway refused an edit; `praxis-edge -t -c {config}` says why"
        snapshot.problems.append(f"not applied: {why}")


def _is_silent(address: str) -> bool:
    """Return whether nothing answers `/readyz` at *address*.

    Returns False for an address that cannot be tried, such as one with an environment variable.
    """
    place = None if "${" in address else split(address)
    if place is None or not place[1]:
        return False
    host, port = place
    return _get(join(LOOPBACK_OF_WILDCARD.get(host, host), port), "/readyz") is None


def _add_public_side(snapshot: Snapshot, settings: Mapping[str, Any], folder: Path, now: datetime) -> None:
    for name in certificate_paths(settings):
        with suppress(OSError):  # the gateway reports a file that it cannot read
            add_certificate(snapshot, str(folder / name), (folder / name).read_bytes(), now)
    add_key_sharing(snapshot, settings)


def _add_unenforced_caps(snapshot: Snapshot, settings: Mapping[str, Any], config: Path) -> None:
    """Add a problem for each capped API that the provider gateway refuses, because it keeps no books."""
    filters = [entry for chain in settings["filter_chains"] for entry in chain["filters"]]
    if any(entry["filter"] == "usage" and entry.get("file") for entry in filters):
        return
    for provider in snapshot.providers:
        if provider.spec.spending is not None and provider.spec.spending.has_cap:
            line = f"- {{filter: usage, file: {layout.PROVIDER_USAGE_FILE}, priced_only: true}}"
            snapshot.problems.append(
                f"{provider.metadata.name} is not served, because nothing counts its cap: in {config}, add "
                f"`{line}` after provider_route, and create its folder"
            )


def _add_limits(snapshot: Snapshot, gateway: tuple[str, str], status: GatewayStatus | None) -> None:
    """Add a problem to *snapshot* if a gateway cannot apply its spending limits or reach its shared store.

    This is judged from the gateway's fresh *status*. The operator records the same conditions on the
    GridNetwork after it next reads that status.
    """
    if status is not None and status.limits is not UNSET:
        snapshot.differences += [f"at the gateway {gateway[1]}, {each}" for each in status.limits.differences]
    for network in snapshot.networks:
        for update in gateway_conditions(network, {gateway: status}):
            if update.holds is False:
                snapshot.problems.append(f"GridNetwork {network.metadata.name}: {update.message}")


def _url_of(listener: Mapping[str, object]) -> str:
    place = split(str(listener["address"]))
    if place is None:
        return ""
    host, port = place
    scheme = "https" if listener.get("tls") else "http"
    return f"{scheme}://{join(LOOPBACK_OF_WILDCARD.get(host, host), port)}"


def _read_status(address: str) -> GatewayStatus | None:
    response = _get(address, f"/status?{FULL_QUERY}")
    try:
        return read_status(response[1].encode()) if response else None
    except StatusRejected:
        return None


def _unready_reasons(address: str) -> list[str] | None:
    """Return the lines of a failing /readyz, [] if it passes, or None if nothing answers."""
    response = _get(address, "/readyz")
    if response is None:
        return None
    status, body = response
    return [] if status == HTTPStatus.OK else body.splitlines()


def _get(address: str, path: str) -> tuple[int, str] | None:
    try:
        with closing(HTTPConnection(address, timeout=_TIMEOUT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode(errors="replace")
    except OSError, HTTPException, OverflowError, UnicodeError:
        return None
