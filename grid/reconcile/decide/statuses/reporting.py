"""Helpers for the conditions, Events and messages of GridNetworks, GridSites and InferenceProviders."""

from collections.abc import Iterable

from grid.crd.base import Condition
from grid.crd.conditions import ConditionUpdate
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.reconcile.actions import Emit

_NAMES_SHOWN = 10


def carry_over(condition: Condition) -> ConditionUpdate:
    holds = {"True": True, "False": False}.get(condition.status)
    return ConditionUpdate(condition.type, holds, condition.reason, condition.message)


def event(
    owner: GridNetwork | GridSite | InferenceProvider, kind: str, reason: str, note: str, *, warning: bool
) -> Emit:
    return Emit(kind, owner.metadata.name, owner.metadata.uid, reason, note[:256], warning)


def is_pending(reason: str) -> bool:
    """Check whether a reason only means "not known yet", which needs no Warning event."""
    return reason.startswith("Awaiting")


def join_names(names: Iterable[str]) -> str:
    listed = list(names)
    more = f" and {len(listed) - _NAMES_SHOWN} more" if len(listed) > _NAMES_SHOWN else ""
    return ", ".join(listed[:_NAMES_SHOWN]) + more
