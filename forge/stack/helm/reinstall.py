"""Run `helm install` again for a Helm release of the lab whose install hooks have not all succeeded.

`helm upgrade --install` takes a failed installation for a release to upgrade. It then skips the chart's
install hooks and succeeds, although a `post-install` Job has only ever failed. `helm uninstall` would start
over, but it deletes the chart's volume claims. So Forge runs `helm install --replace`, which adopts the
objects that the failed attempt has left. Unlike `upgrade --install`, it also works after `helm uninstall
--keep-history` with every version of helm and any number of revisions.

A second installation may generate new passwords, so a release that has objects, and no hook left to run, is
upgraded.
"""

import json
from collections.abc import Sequence

from forge import delete
from forge.plan.data_safety.losses import holds_data
from forge.plan.data_safety.ownership import annotation
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.stack.helm.awaited import check_hook
from forge.stack.helm.fields import reapply
from forge.stack.helm.history import (
    ended_in_pre_install,
    failed_attempts,
    ordinary_objects,
    pending_install_hooks,
    record_of,
)
from forge.stack.helm.kept_data import live_hooks, storage_of
from forge.stack.helm.passwords import is_secret
from forge.stack.helm.storage import located_objects
from forge.stack.objects.handover import release_of
from forge.stack.objects.other_labs import revisions
from forge.stack.objects.string_data import with_data_only
from forge.stack.readiness.conditions import WaitState
from forge.stack.readiness.jobs import outcome
from forge.stack.task import StepTask

DRY_RUN = ("--dry-run=server", "--output=json")
"""The flags with which `helm install` only prints its record of the release."""
_DELETED_BY_HELM = "before-hook-creation"


def dry_run_record(result: CommandResult) -> Object:
    """Parse the output of a successful `helm install` with `DRY_RUN`."""
    # helm 4 first prints which chart it has pulled.
    last_line = result.whole_output("helm install --dry-run").strip().rpartition(b"\n")[2]
    return dict(json.loads(last_line))


def needs_install(release: HelmRelease, wanted: Object, kube: Kube) -> bool:
    """Return True if a release that is not deployed must be installed, and False if an upgrade will do.

    *wanted* is helm's record of the installation, from a dry run.
    """
    attempts = list(map(record_of, _failed_attempts(release, kube)))
    if not attempts:
        return True  # It was uninstalled.

    def has_completed(hook: Object) -> bool:
        refs = list(map(ObjectRef.of, located_objects(hook["manifest"], release.namespace)))
        if not refs or any(kube.get(*ref.address) is None for ref in refs):
            return False
        return not any(check_hook(ref, kube) for ref in refs if ref.kind in ("Job", "Pod"))

    if pending_install_hooks(wanted, attempts, has_completed):
        return True
    # The hook that failed may have been turned off. There is then nothing to upgrade, and a chart that
    # demands its existing password in an upgrade would fail for ever.
    return all(map(ended_in_pre_install, attempts)) and not _has_left_state(release, attempts, kube)


def _has_left_state(release: HelmRelease, attempts: Sequence[Object], kube: Kube) -> bool:
    """Whether failed attempts have left an ordinary object, or a hook's object that data depends on."""
    for attempt in attempts:
        for manifest in ordinary_objects(attempt):
            live = kube.get(*ObjectRef.of(manifest).address)
            if live is not None and release_of(live) == release:
                return True
        hooks = live_hooks(attempt, kube, "install")
        if any(is_secret(live) or holds_data(ObjectRef.of(live)) for live in hooks) and storage_of(
            release, kube
        ):
            return True
    return False


def delete_leftover_hooks(task: StepTask, release: HelmRelease, action: str) -> None:
    """Delete the hook objects of failed attempts that helm would not replace by itself.

    With the common policy `hook-succeeded`, a failed Job stays, and the next attempt fails with "already
    exists". An object that is older than the attempt belongs to someone else, and stays. So does one that
    holds data or has `helm.sh/resource-policy: keep`, and a lasting Secret of a release with a volume claim.

    Args:
        action: What helm does next, `install` or `upgrade`.
    """
    leftovers = set()
    for secret in _failed_attempts(release, task.kube):
        for live in live_hooks(record_of(secret), task.kube, action):
            policy = annotation(live, "helm.sh/hook-delete-policy") or _DELETED_BY_HELM
            is_of_attempt = _created_at(live) >= _created_at(secret)
            if _DELETED_BY_HELM in policy or not is_of_attempt or _is_kept(live):
                continue
            is_lasting_secret = is_secret(live) and "hook-succeeded" not in policy
            if not (is_lasting_secret and storage_of(release, task.kube)):
                leftovers.add(ObjectRef.of(live))
    _delete_without_data(leftovers, task)


def delete_unfinished_jobs(task: StepTask, release: HelmRelease) -> None:
    """Delete the Jobs of a release's failed attempts that are not hooks, and have not completed.

    helm renders every installation as revision 1. A Job that is named after the revision would meet its
    predecessor, which neither runs again nor accepts a corrected template.
    """
    refs: set[ObjectRef] = set()
    for secret in _failed_attempts(release, task.kube):
        refs.update(map(ObjectRef.of, ordinary_objects(record_of(secret))))
    unfinished = set()
    for ref in refs:
        live = task.kube.get(*ref.address) if ref.is_job else None
        if live is None or release_of(live) != release or _is_kept(live):
            continue
        if outcome(live).state is not WaitState.MET:
            unfinished.add(ref)
    _delete_without_data(unfinished, task)


def apply_edits(task: StepTask, release: HelmRelease, chart: Sequence[Object]) -> None:
    """Update the objects that a failed Helm install has left, so that they match the corrected chart.

    When helm 3 adopts an object, it removes no field, and does not change a custom resource at all. The
    mistake that failed the first attempt would then fail every later one.
    """
    earlier: dict[ObjectRef, Object] = {}
    for secret in reversed(_failed_attempts(release, task.kube)):
        record = record_of(secret)
        if record.get("apply_method") != "ssa":
            for manifest in ordinary_objects(record):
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
    values is left to helm, because a chart may generate other ones each time that it is rendered.
    """
    if manifest["kind"] not in ("Secret", "ConfigMap") or not manifest.get("data"):
        return manifest
    values = before.get("data") or {}
    return {**manifest, "data": {key: values.get(key, value) for key, value in manifest["data"].items()}}


def _failed_attempts(release: HelmRelease, kube: Kube) -> list[Object]:
    return failed_attempts(revisions(release, kube))


def _delete_without_data(refs: set[ObjectRef], task: StepTask) -> None:
    doomed = refs.difference(delete.with_data(refs, task.kube))
    if doomed:
        delete.known_objects(doomed, task.cluster, task.context, task.deadline)


def _is_kept(live: Object) -> bool:
    return annotation(live, "helm.sh/resource-policy") == "keep"


def _created_at(live: Object) -> str:
    """Return an object's creation timestamp, whose text sorts by time."""
    return str(live["metadata"].get("creationTimestamp", ""))
