"""Find out whether a Kubernetes object or Helm release belongs to another lab on the same cluster.

A copy of a lab that was started with `--name` is such a lab.
"""

from contextlib import suppress

from forge.errors import NotOurs, OperationFailed
from forge.plan.data_safety.ownership import ENVIRONMENT, ENVIRONMENT_ID
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.values import Owner
from forge.stack.objects.handover import release_of


def lab_of(live: Object) -> Owner | None:
    labels = live["metadata"].get("labels") or {}
    return Owner(labels.get(ENVIRONMENT, ""), labels[ENVIRONMENT_ID]) if ENVIRONMENT_ID in labels else None


def revisions(release: HelmRelease, kube: Kube) -> list[Object]:
    """Return the Secrets in which helm stores the release, newest first."""
    secrets = kube.find("secrets", release.namespace, selector=f"owner=helm,name={release.name}")
    return sorted(secrets, key=lambda secret: -int(secret["metadata"]["labels"]["version"]))


def lab_of_release(release: HelmRelease, kube: Kube) -> Owner | None:
    """Return the lab whose labels are on a Helm release's Secrets, or None.

    The result is also None if reading the Secrets is forbidden.
    """
    try:
        return next(filter(None, map(lab_of, revisions(release, kube))), None)
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise
        return None


def other_lab(target: Object | HelmRelease, kube: Kube, owner: Owner | None) -> Owner | None:
    """Return the other lab that owns a release, an object or the object's release.

    Returns None if no lab owns it, or if *owner* does.
    """
    if isinstance(target, HelmRelease):
        lab = lab_of_release(target, kube)
    elif (lab := lab_of(target)) is None and (release := release_of(target)):
        return other_lab(release, kube, owner)
    return None if lab and owner and lab.environment_id == owner.environment_id else lab


def others_in(namespace: str, kube: Kube, owner: Owner) -> tuple[ObjectRef, ...]:
    """Return the objects and release records of other labs in a namespace, or none if it cannot be listed."""
    with suppress(OperationFailed):
        return kube.namespace_contents(
            namespace, f"{ENVIRONMENT_ID},{ENVIRONMENT_ID}!={owner.environment_id}"
        )
    return ()


def taken(step: str, what: object, lab: Owner, hint: str = "") -> NotOurs:
    """Return the error FG0765 for a step that would change an object or release of another lab."""
    return NotOurs(
        "FG0765",
        f"{step}: {what} belongs to another lab",
        why=f"lab {lab.environment!r} (id {lab.environment_id}) created it",
        hint=hint or "give each lab its own namespace and names, or take the other one down",
    )
