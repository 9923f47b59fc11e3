"""Write a resource's status, or as much of it as the API can store.

Helm never upgrades CRDs, so the operator may run with those of any release. Server-side apply refuses a whole
status for one field that the CRD lacks, and names that field. We leave it out and try again. A status that is
too large loses its optional parts instead.
"""

import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from grid.kube.api import Document, KubeApi, KubeError
from grid.reconcile.actions import WriteStatus
from grid.reconcile.apply.manifests import KINDS

log = logging.getLogger(__name__)
# How the API server reports an object beyond its or etcd's size limit, and a field that the CRD lacks.
_TOO_LARGE: Final = ("too large", "larger than max")
_UNDECLARED: Final = re.compile(r"\.status\.([\w.]+): field not declared")
_LIST_KEY: Final = re.compile(r"\[[^]]*]")
_OLD_CRDS: Final = "the status is stored without its newest fields: apply the current CRDs"
type Status = Mapping[str, Any]


# The fields to drop, in this order, from a status that is too large, keyed by the warning to log. The first
# group is read only by `grid-admin status`.
_OPTIONAL: Final = {
    "the status is too large, and is stored without its reports": (
        "overlayStatus.report",
        "providers",
        "unlistedModels",
    ),
    "spendLedger.recovery is not stored: list fewer tenants": ("spendLedger.recovery",),
}


def _without(value: Any, path: Sequence[str]) -> Any:
    """Return a copy without the field at *path*. A path through a list means each of its items."""
    if isinstance(value, list | tuple):
        return type(value)(_without(item, path) for item in value)
    name, *rest = path
    if not isinstance(value, Mapping) or name not in value:
        return value
    if rest:
        return {**value, name: _without(value[name], rest)}
    return {key: inner for key, inner in value.items() if key != name}


def _reduce(status: Status, error: KubeError) -> tuple[Status, str]:
    """Return *status* without the fields that caused *error*, and a warning about their omission.

    Raises *error* if no field can be dropped.
    """
    options: Mapping[str, Sequence[str]] = _OPTIONAL
    if not any(text in error.message for text in _TOO_LARGE):
        options = {_OLD_CRDS: _UNDECLARED.findall(_LIST_KEY.sub("", error.message))}
    for warning, paths in options.items():
        reduced = status
        for path in paths:
            reduced = _without(reduced, path.split("."))
        if reduced != status:
            return reduced, warning
    raise error


@dataclass(slots=True)
class StatusWriter:
    """Writes statuses, and warns once for each resource and each part that is not stored."""

    _warned: set[tuple[str, str, str]] = field(default_factory=set)

    async def write(self, kube: KubeApi, action: WriteStatus) -> Document:
        """Write a status, dropping the fields that the API server cannot store.

        Returns the resource with the whole status, even if only a part of it was stored.

        The caller caches that, so the next reconcile finds nothing left to write. An upgrade of the CRD ends
        its watches. The cache is then filled from the API again, and the missing fields are written.
        """
        status = action.status
        while True:
            try:
                stored = await _apply(kube, action, status)
            except KubeError as error:
                status, warning = _reduce(status, error)
                self._warn(warning, action, error)
            else:
                return stored if status is action.status else {**stored, "status": dict(action.status)}

    def _warn(self, warning: str, action: WriteStatus, error: KubeError) -> None:
        key = (warning, action.kind, action.name)
        if key in self._warned:
            return
        self._warned.add(key)
        label = "network" if action.kind == "GridNetwork" else "resource"
        log.warning(warning, extra={label: action.name, "error": error.message})


async def _apply(kube: KubeApi, action: WriteStatus, status: Status) -> Document:
    document = {"metadata": {"name": action.name}, "status": dict(status)}
    return await kube.apply(KINDS[action.kind], document, "status")
