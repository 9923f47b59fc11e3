"""Read a Namespace with rights that may not reach beyond its contents."""

from __future__ import annotations

from forge.errors import OperationFailed
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import Object


def read_namespace(kube: Kube, name: str) -> Object | None:
    """Return the Namespace, or None if it is missing. One that may not be read is assumed to exist."""
    try:
        return kube.get("v1", "Namespace", "", name)
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise
        return {"metadata": {"name": name}}
