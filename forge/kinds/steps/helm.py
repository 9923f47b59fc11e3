"""The `helm` step: install, upgrade and uninstall releases."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from forge.errors import ToolMissing
from forge.kinds.steps.commands import command_failed, kube_contexts, secrets_to_mask
from forge.kinds.steps.drift import helm_ref
from forge.kinds.steps.helm_chart import chart_arguments, values_file
from forge.kinds.steps.helm_handover import ReleaseObjects, is_known, take_into_chart
from forge.kinds.steps.recreate import delete_for_recreation
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import Kube, read_namespace
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.ownership import is_owned
from forge.spec.steps import HelmStep
from forge.stack.handover import has_forge_fields, without_forge_marks
from forge.stack.helm_storage import record_ref, release_objects, with_status

_RECOVERY = {
    "pending-install": "uninstalled",
    "uninstalling": "uninstalled",
    "pending-upgrade": "failed",
    "pending-rollback": "failed",
}
"""Statuses that a killed helm leaves, which block upgrades, and those from which it starts over.

Unlike `helm uninstall` or `rollback`, a change of status deletes no object that the release had adopted.
"""


@dataclass(frozen=True, slots=True)
class _HelmClient:
    """Run helm commands on one release. `name` identifies the caller in errors."""

    release: HelmRelease
    name: str
    context: ApplyContext
    clusters: Mapping[str, ClusterAccess]
    cancel: Cancel

    def run(self, verb: str, *flags: str) -> bytes | None:
        """Return the command's output, or None if the release does not exist. Raises FG0740."""
        argv = ("helm", verb, self.release.name, "--namespace", self.release.namespace, *flags)
        result = self.context.tools.run(
            argv, contexts=self.clusters, progress=lambda _: None, cancel=self.cancel
        )
        if result.exit_code and not _is_not_found(result):
            raise command_failed(self.name, " ".join(argv[:3]), result.exit_code, result.lines)
        return None if result.exit_code else result.output

    def status(self) -> Object | None:
        output = self.run("status", "--output", "json")
        return None if output is None else dict(json.loads(output))


def helm(task: StepTask, step: HelmStep) -> StepResult:
    """Install or upgrade the release, and return its objects so that drift is detected.

    A release that predates Forge is upgraded but never adopted, repaired or tracked.
    """
    release, context = task.view.namespaces.release(step), task.context
    client = _HelmClient(
        release, task.name, context, kube_contexts(task.resource, context.lab), task.deadline
    )
    before = client.status()
    if before is not None and not is_known(task, release):
        context.intend(ApplyIntent(task.identity))
        _upgrade(task, step, release, owned=False)
        return StepResult()
    aliases = [known for known in context.known if task.view.namespaces.recorded(known) == release != known]
    context.intend(ApplyIntent(task.identity, releases=(release, *aliases)))
    objects = ReleaseObjects(release, task.kube)
    detached = objects.offer(task.view, task.resource, task.key, context)
    objects.detach_moved(context.owner)
    objects.reclaim_fields(task.view)
    if before and (status := _RECOVERY.get(before["info"]["status"])):
        context.progress(f"release {release.name} was interrupted; running helm again")
        _set_status(before, status, task.kube)
    for ref in objects.strays(()):
        delete_for_recreation(task, ref)
    _upgrade(task, step, release, owned=True)
    after = client.status()
    tracked = tuple(_track(task, after)) if after else ()
    task.kube.delete(objects.strays(tracked) if after else (), cancel=task.deadline)
    return StepResult(tracked, releases=(release,), detached=tuple(detached))


def _set_status(release: Object, status: str, kube: Kube) -> None:
    address = record_ref(release).address
    if secret := kube.get(*address):
        data = {"release": with_status(secret["data"]["release"], status)}
        kube.patch(*address, {"metadata": {"labels": {"status": status}}, "data": data})


def _upgrade(task: StepTask, step: HelmStep, release: HelmRelease, *, owned: bool) -> None:
    argv = ["helm", "upgrade", "--install", *chart_arguments(step, release, task.files)]
    if step.namespace and read_namespace(task.kube, step.namespace) is None:
        argv.append("--create-namespace")  # needs cluster-wide rights even if the namespace exists
    if owned:
        argv.append("--reset-values")  # with empty values, helm would reuse the previous ones
    if step.wait:
        argv += ["--wait", "--timeout", f"{task.deadline.left + 1:.0f}s"]

    def run(*flags: str) -> CommandResult:
        return task.context.tools.run(
            [*argv, *flags],
            files=values_file(step),
            contexts=kube_contexts(task.resource, task.context.lab),
            secrets=tuple(secrets_to_mask(task.resource, task.context.lab)),
            progress=task.context.progress,
            cancel=task.deadline,
        )

    result = run()
    if owned and _failed_with(result, "cannot be imported") and take_into_chart(task, release):
        result = run()
    # Only a release that uses server-side apply has conflicts, and only it accepts the flag.
    if owned and _failed_with(result, "Apply failed with"):
        task.context.progress("reverting fields that were changed outside helm")
        result = run("--force-conflicts")
    if result.exit_code:
        raise command_failed(task.name, f"helm upgrade {step.release}", result.exit_code, result.lines)


def _failed_with(result: CommandResult, text: str) -> bool:
    return bool(result.exit_code) and any(text in line for line in result.lines)


def _track(task: StepTask, status: Object) -> Iterator[ObjectRef]:
    """Yield live refs of the release's record and objects, and complete the adoption of Forge's objects."""
    owner = task.context.owner
    for ref in (record_ref(status), *release_objects(status)):
        if live := task.kube.get(*ref.address):
            if is_owned(live, owner) and not has_forge_fields(live):
                live = task.kube.patch(*ref.address, without_forge_marks(owner))
            yield helm_ref(live)


def uninstall(release: HelmRelease, cluster: str, context: ApplyContext) -> None:
    """Uninstall the release if it exists, sparing objects that have moved to other steps.

    Raises ToolMissing FG0741 without helm, or OperationFailed FG0740 with helm's output.
    """
    kube = context.kube(cluster)
    release = replace(release, namespace=release.namespace or kube.namespace)
    where = f"{release.namespace}/{release.name}"
    if context.tools.find("helm") is None:
        raise _no_helm(where, cluster)
    context.progress(f"uninstalling helm release {where}")
    clusters = {"lab": context.clusters.access(cluster)}
    client = _HelmClient(release, f"release {where} of cluster {cluster}", context, clusters, context.cancel)
    if status := client.status():
        objects = ReleaseObjects(release, kube)
        objects.detach_moved(context.owner)
        current = [] if status["info"]["status"] == "uninstalled" else list(release_objects(status))
        kube.delete(objects.strays(current), cancel=context.cancel)
        client.run("uninstall", "--wait")


def _is_not_found(result: CommandResult) -> bool:
    """Detect a missing release by helm's message, since all its failures share one exit code."""
    return any("release: not found" in line.lower() for line in result.lines)


def _no_helm(where: str, cluster: str) -> ToolMissing:
    return ToolMissing(
        "FG0741",
        f"helm release {where} of cluster {cluster} cannot be uninstalled",
        why="helm installed it, and the command 'helm' is not on PATH any more",
        hint="install helm, then run it again",
        changed=False,
    )
