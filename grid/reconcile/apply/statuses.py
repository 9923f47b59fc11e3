"""Write a resource's status, without its optional fields if the API cannot store them."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from grid.kube.api import Document, KubeApi, KubeError
from grid.reconcile.actions import WriteStatus
from grid.reconcile.apply.manifests import KINDS

log = logging.getLogger("grid.reconcile.act")
# How the API server reports a field that an older CRD lacks, and an object beyond its or etcd's size limit.
_CANNOT_STORE: Final = ("field not declared", "too large", "larger than max")
Status = Mapping[str, Any]


def _without(fields: Status, *names: str) -> Status:
    return {key: value for key, value in fields.items() if key not in names}


def _without_reports(status: Status) -> Status:
    """Leave out what only `grid-admin status` reads."""
    if "overlayStatus" in status:
        return {**status, "overlayStatus": [_without(each, "report") for each in status["overlayStatus"]]}
    return _without(status, "providers", "unlistedModels")


def _without_recovery(status: Status) -> Status:
    if "spendLedger" not in status:
        return status
    return {**status, "spendLedger": _without(status["spendLedger"], "recovery")}


# In the order in which they are given up.
_OPTIONAL: Final[Mapping[str, Callable[[Status], Status]]] = {
    "the status is stored without its newest fields: apply the current CRDs": _without_reports,
    "spendLedger.recovery is not stored: apply the current CRDs, or list fewer tenants": _without_recovery,
}


@dataclass(slots=True)
class StatusWriter:
    """Writes statuses, and warns once for each resource and each part that is not stored."""

    _warned: set[tuple[str, str, str]] = field(default_factory=set)

    async def write(self, kube: KubeApi, action: WriteStatus) -> Document:
        status = action.status
        for warning, reduce in _OPTIONAL.items():
            reduced = reduce(status)
            if reduced == status:
                continue
            try:
                return await _apply(kube, action, status)
            except KubeError as error:
                if not any(text in error.message for text in _CANNOT_STORE):
                    raise
                self._warn(warning, action, error)
            status = reduced
        return await _apply(kube, action, status)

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
