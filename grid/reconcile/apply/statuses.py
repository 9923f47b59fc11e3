"""Write a resource's status, without the optional part of a spend ledger if the API cannot store that."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from grid.kube.api import Document, KubeApi, KubeError
from grid.reconcile.actions import WriteStatus
from grid.reconcile.apply.manifests import KINDS

log = logging.getLogger("grid.reconcile.act")
# How the API server reports a field that an older CRD lacks, and an object beyond its or etcd's size limit.
_CANNOT_STORE: Final = ("recovery: field not declared", "too large", "larger than max")


@dataclass(slots=True)
class StatusWriter:
    """Writes statuses, and warns once for each network whose ledger is stored without `recovery`."""

    _warned: set[str] = field(default_factory=set)

    async def write(self, kube: KubeApi, action: WriteStatus) -> Document:
        try:
            return await _apply(kube, action, action.status)
        except KubeError as error:
            ledger = dict(action.status.get("spendLedger", {}))
            if "recovery" not in ledger or not any(text in error.message for text in _CANNOT_STORE):
                raise
            self._warn(action.name, error)
        del ledger["recovery"]
        return await _apply(kube, action, {**action.status, "spendLedger": ledger})

    def _warn(self, network: str, error: KubeError) -> None:
        if network in self._warned:
            return
        self._warned.add(network)
        log.warning(
            "spendLedger.recovery is not stored: apply the current CRDs, or list fewer tenants",
            extra={"network": network, "error": error.message},
        )


async def _apply(kube: KubeApi, action: WriteStatus, status: Mapping[str, Any]) -> Document:
    document = {"metadata": {"name": action.name}, "status": dict(status)}
    return await kube.apply(KINDS[action.kind], document, "status")
