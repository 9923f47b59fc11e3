"""Keep an object that moves from a chart to another step, where helm would delete it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from forge.kinds.steps.task import APPLIED_BY
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef
from forge.plan.ownership import owner_labels
from forge.plan.values import Owner
from forge.stack.helm_storage import record_ref, release_objects, without_objects
from forge.stack.inventory import StepInventory

_POLICY = "helm.sh/resource-policy"


def live_objects(release: Object, kube: Kube) -> dict[ObjectRef, Object]:
    found = {ref: kube.get(*ref.address) for ref in release_objects(release)}
    return {ref: live for ref, live in found.items() if live is not None}


def claimed_objects(release: Object, kube: Kube, declared: StepInventory | None) -> dict[ObjectRef, Object]:
    """Return the release's objects that another step has applied or is about to apply."""
    return {
        ref: live
        for ref, live in live_objects(release, kube).items()
        if APPLIED_BY in _annotations(live) or (declared is not None and declared.has(ObjectRef.of(live)))
    }


@contextmanager
def protect(claimed: Mapping[ObjectRef, Object], kube: Kube) -> Iterator[None]:
    """Stop `helm upgrade` from deleting the objects if the chart no longer has them."""
    unprotected = [ref for ref, live in claimed.items() if _POLICY not in _annotations(live)]
    for ref in unprotected:
        kube.patch(*ref.address, {"metadata": {"annotations": {_POLICY: "keep"}}})
    try:
        yield
    finally:
        for ref in unprotected:
            kube.patch(*ref.address, {"metadata": {"annotations": {_POLICY: None}}})


def adopt(ref: ObjectRef, kube: Kube, owner: Owner) -> None:
    """Label the object as the lab's, so that its new step may prune it."""
    kube.patch(*ref.address, {"metadata": {"labels": owner_labels(owner)}})


def detach(release: Object, kube: Kube, owner: Owner, declared: StepInventory | None) -> None:
    """Take claimed objects out of a release before it is uninstalled.

    `helm uninstall` reads the resource policy from its stored manifest only, so that manifest is edited.
    """
    claimed, address = claimed_objects(release, kube, declared), record_ref(release).address
    if claimed and (secret := kube.get(*address)):
        for ref in claimed:
            adopt(ref, kube, owner)
        kube.patch(*address, {"data": {"release": without_objects(secret["data"]["release"], claimed)}})


def _annotations(live: Object) -> Mapping[str, str]:
    return live["metadata"].get("annotations") or {}
