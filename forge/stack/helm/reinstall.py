"""Run `helm install` again for a Helm release of the lab that has never been deployed successfully.

`helm upgrade --install` takes a failed installation for a release to upgrade. It then skips the chart's
install hooks and succeeds, although a `post-install` Job has only ever failed. `helm uninstall` would start
over, but it deletes the chart's volume claims. So Forge runs `helm install --replace`, which adopts the
objects that the failed attempt has left. Unlike `upgrade --install`, it also works after `helm uninstall
--keep-history` with every version of helm and any number of revisions.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from forge import delete
from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.losses import holds_data
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.ownership import annotation
from forge.stack.handover import release_of
from forge.stack.helm.fields import reapply
from forge.stack.helm.storage import decode, located_objects
from forge.stack.other_labs import revisions
from forge.stack.string_data import with_data_only
from forge.stack.task import StepTask

_REPLACED = "superseded by new release"
"""The description that helm gives an uninstalled revision when the release is installed again."""
_DELETED_BY_HELM = "before-hook-creation"


def needs_install(secrets: Sequence[Object]) -> bool:
    """Return True if a release has records, but was not deployed since it was created or last uninstalled.

    Args:
        secrets: The Secrets in which helm stores the release, newest first.
    """
    for secret in secrets:
        status = _status(secret)
        if status == "deployed":
            return False
        # After a failed rollback, no revision is marked as deployed. So a superseded revision shows that the
        # release was once deployed, unless a new install has superseded it after an uninstall.
        if status == "superseded":
            return bool(_record(secret)["info"].get("description") == _REPLACED)
        if status in ("uninstalled", "uninstalling"):
            return True
    return bool(secrets)


def refuse_loss_of_hook_data(task: StepTask, release: HelmRelease) -> None:
    """Raise OperationFailed FG0768 if reinstalling a Helm release would delete a hook object with data.

    helm deletes and recreates a hook's objects, such as a PersistentVolumeClaim, each time that it runs the
    hook.
    """
    hooks: list[ObjectRef] = []
    for secret in revisions(release, task.kube)[:1]:
        hooks += map(ObjectRef.of, _live_hooks(secret, task.kube, "install"))
    # helm never deletes a CRD, even if it is a hook.
    holding = [ref for ref in delete.with_data(hooks, task.kube) if ref.kind != "CustomResourceDefinition"]
    if not holding:
        return
    commands = []
    for ref in holding:
        arguments = f"delete {ref.kind.lower()}/{ref.name}"
        if ref.namespace:
            arguments += f" --namespace {ref.namespace}"
        commands.append(f"`praxis-forge cluster kubectl {task.cluster} -- {arguments}`")
    raise OperationFailed(
        "FG0768",
        f"helm release {release.namespace}/{release.name} must be installed again, which may delete data",
        why=f"helm deletes and creates a hook's objects each time: {', '.join(map(str, holding))}",
        hint=f"if you do not need that data, run {' and '.join(commands)}, and then `praxis-forge up`",
    )


def delete_leftover_hooks(task: StepTask, release: HelmRelease, action: str) -> None:
    """Delete the hook objects of failed attempts that helm would not replace by itself.

    With the common policy `hook-succeeded`, a failed Job stays, and the next attempt fails with "already
    exists". An object that is older than the attempt belongs to someone else, and stays. So does one that
    holds data or has `helm.sh/resource-policy: keep`.

    Args:
        action: What helm does next, `install` or `upgrade`.
    """
    leftovers = set()
    for secret in _failed_attempts(release, task.kube):
        for live in _live_hooks(secret, task.kube, action):
            policy = annotation(live, "helm.sh/hook-delete-policy") or _DELETED_BY_HELM
            is_of_attempt = _created_at(live) >= _created_at(secret)
            is_kept = annotation(live, "helm.sh/resource-policy") == "keep"
            if _DELETED_BY_HELM not in policy and is_of_attempt and not is_kept:
                leftovers.add(ObjectRef.of(live))
    leftovers.difference_update(delete.with_data(leftovers, task.kube))
    if leftovers:
        delete.known_objects(leftovers, task.cluster, task.context, task.deadline)


def apply_edits(task: StepTask, release: HelmRelease, chart: Sequence[Object]) -> None:
    """Update the objects that a failed Helm install has left, so that they match the corrected chart.

    When helm 3 adopts an object, it removes no field, and does not change a custom resource at all. The
    mistake that failed the first attempt would then fail every later one.
    """
    earlier: dict[ObjectRef, Object] = {}
    for secret in reversed(_failed_attempts(release, task.kube)):
        record = _record(secret)
        if record.get("apply_method") != "ssa":
            for manifest in located_objects(record.get("manifest") or "", release.namespace):
                earlier[ObjectRef.of(manifest)] = with_data_only(manifest)
    for manifest in chart:
        ref = ObjectRef.of(manifest)
        before = earlier.get(ref)
        if before is None or holds_data(ref):
            continue
        wanted = _with_earlier_values(with_data_only(manifest), before)
        live = task.kube.get(*ref.address) if wanted != before else None
        if live is not None and release_of(live) == release:
            ignored = task.step.ignored_fields(ref)
            # The first call makes helm the owner of the earlier fields, so that the second can remove them.
            live = reapply(before, live, release, ignored, task.kube)
            reapply(wanted, live, release, ignored, task.kube)


def _with_earlier_values(manifest: Object, before: Object) -> Object:
    """Return a Secret's or ConfigMap's manifest, keeping the values that its keys had in *before*.

    *before* is the manifest of a failed install, and any other kind is returned unchanged. Updating the
    values is left to helm: a chart may `lookup` a password that its database already uses, but generates a
    new one when Forge renders it without a cluster.
    """
    if manifest["kind"] not in ("Secret", "ConfigMap") or not manifest.get("data"):
        return manifest
    values = before.get("data") or {}
    return {**manifest, "data": {key: values.get(key, value) for key, value in manifest["data"].items()}}


def _failed_attempts(release: HelmRelease, kube: Kube) -> list[Object]:
    """Return the Secrets of a release's latest unbroken run of failed or pending revisions.

    The newest comes first. The list is empty if the newest revision has any other status.
    """
    failed = []
    for secret in revisions(release, kube):
        if _status(secret) != "failed" and not _status(secret).startswith("pending-"):
            break
        failed.append(secret)
    return failed


def _live_hooks(secret: Object, kube: Kube, action: str) -> Iterator[Object]:
    """Yield the existing objects of a revision's hooks that run before or after an install or upgrade."""
    record = _record(secret)
    for hook in record.get("hooks") or ():
        if any(event.endswith(f"-{action}") for event in hook.get("events") or ()):
            for manifest in located_objects(hook["manifest"], record["namespace"]):
                live = kube.get(*ObjectRef.of(manifest).address)
                if live is not None and annotation(live, "helm.sh/hook"):
                    yield live


def _record(secret: Object) -> Object:
    return decode(secret["data"]["release"])


def _status(secret: Object) -> str:
    return str(secret["metadata"]["labels"]["status"])


def _created_at(live: Object) -> str:
    """Return an object's creation timestamp, whose text sorts by time."""
    return str(live["metadata"].get("creationTimestamp", ""))
