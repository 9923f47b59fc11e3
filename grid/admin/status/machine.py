"""Read the snapshot of a site without Kubernetes: its folder, and whether its processes answer."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import yaml

from grid.admin.folder import AdminError
from grid.admin.status.snapshot import Snapshot
from grid.folder import layout, state
from grid.folder.layout import FolderError
from grid.folder.settings_file import read_variables

_TIMEOUT_S = 5.0
_MAX_BYTES = 1 << 24
_CONFIG_REJECTED = "praxis_config_rejected 1.0"
_DEFAULT_ADMIN_ADDRESS = "127.0.0.1:9090"


def read_machine(root: Path) -> Snapshot:
    """Raises AdminError."""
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
    if reasons is None:  # what it last recorded may no longer be true
        snapshot.problems.append(
            f"the operator is not running: nothing answers at {address}; start it, or read its log"
        )
    else:
        snapshot.problems += [f"not applied: {reason}" for reason in reasons]
        for key, stored in objects.items():
            if stored.content():
                snapshot.add(key.plural, stored.served(version=1))
    for name in ("provider", "edge"):
        snapshot.problems += _gateway_problems(name, root / f"{name}.yaml")
    return snapshot


def _gateway_problems(name: str, config: Path) -> Iterator[str]:
    try:
        address = str(yaml.safe_load(config.read_bytes())["admin"]["address"])
    except (FileNotFoundError, KeyError):  # the site has no such gateway, or it has no admin port
        return
    except (OSError, TypeError, ValueError, RecursionError, yaml.YAMLError):
        yield f"{config} cannot be read; `praxis-edge -t -c {config}` says why"
        return
    if "${" in address:  # only the gateway's own environment has the value
        return
    reasons = _unready_reasons(address)
    if reasons is None:
        yield f"the {name} gateway is not running: nothing answers at {address}; start it, or read its log"
    elif reasons:
        yield f"the {name} gateway is not ready: {'; '.join(reasons)}"
    metrics = _get(address, "/metrics") if reasons is not None else None
    if metrics is not None and _CONFIG_REJECTED in metrics[1]:
        yield f"not applied: the {name} gateway refused an edit; `praxis-edge -t -c {config}` says why"


def _unready_reasons(address: str) -> list[str] | None:
    """Return the lines of a failing /readyz, or None if nothing answers."""
    response = _get(address, "/readyz")
    if response is None:
        return None
    status, lines = response
    return [] if status == HTTPStatus.OK else lines


def _get(address: str, path: str) -> tuple[int, list[str]] | None:
    try:
        with closing(HTTPConnection(address, timeout=_TIMEOUT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read(_MAX_BYTES).decode(errors="replace").splitlines()
    except (OSError, ValueError, HTTPException):
        return None
