"""The `helm` step: install, upgrade and uninstall releases."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

import yaml

from forge.errors import ToolMissing
from forge.kinds.steps import helm_handover
from forge.kinds.steps.drift import helm_ref
from forge.kinds.steps.exec import kube_contexts, secrets_to_mask
from forge.kinds.steps.manifests import command_failed, other_steps_inventory
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.spec.steps import HelmStep
from forge.stack.helm_storage import record_ref, release_objects
from forge.stack.inventory import StepInventory

_VALUES = "{values}"


_RECOVERY = {
    "pending-install": "uninstall",
    "uninstalling": "uninstall",
    "pending-upgrade": "rollback",
    "pending-rollback": "rollback",
}
"""Statuses that a killed helm leaves, which block upgrades, and the command that clears each."""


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
        argv = ("helm", verb, self.release.name, *_namespace_flag(self.release), *flags)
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
    release = HelmRelease(step.namespace or "", step.release)
    client = _HelmClient(release, task.name, task.context, kube_contexts(task), task.deadline)
    before = client.status()
    owned = before is None or release in task.context.known
    task.context.intend(ApplyIntent(task.identity, releases=(release,) if owned else ()))
    if not owned:
        _upgrade(task, step, owned=False)
        return StepResult()
    if before and (verb := _RECOVERY.get(before["info"]["status"])):
        task.context.progress(f"release {release.name} was interrupted; running helm {verb}")
        client.run(verb, "--no-hooks", *(["--wait"] if verb == "uninstall" else []))
    declared = other_steps_inventory(task.resource, task.context, task.files)
    claimed = helm_handover.claimed_objects(before or {}, task.kube, declared)
    with helm_handover.protect(claimed, task.kube):
        _upgrade(task, step, owned=True)
    after = client.status() or {}
    for ref in claimed.keys() - set(release_objects(after)):
        helm_handover.adopt(ref, task.kube, task.context.owner)
    return StepResult(_tracked_objects(after, declared, task.kube) if after else (), releases=(release,))


def _upgrade(task: StepTask, step: HelmStep, *, owned: bool) -> None:
    """Run `helm upgrade --install`, passing values in a private file to keep secrets out of argv."""
    chart = [step.chart, "--repo", step.repo] if step.repo else [_chart(task, step.chart)]
    argv = ["helm", "upgrade", "--install", step.release, *chart, "--version", step.version]
    if step.namespace:
        argv += ["--namespace", step.namespace, "--create-namespace"]
    if owned:
        argv.append("--reset-values")  # with empty values, helm would reuse the previous ones
    if step.wait:
        argv += ["--wait", "--timeout", f"{task.deadline.left + 1:.0f}s"]
    for path in step.values_files:
        argv += ["--values", str(task.files.path(path))]

    def run(flags: Sequence[str]) -> CommandResult:
        return task.context.tools.run(
            [*argv, *flags, "--values", _VALUES],
            files={_VALUES: yaml.dump(_plain(step.values), Dumper=_ValuesDumper).encode()},
            contexts=kube_contexts(task),
            secrets=tuple(secrets_to_mask(task)),
            progress=task.context.progress,
            cancel=task.deadline,
        )

    result = run(())
    # Only a release that uses server-side apply has conflicts, and only it accepts the flag.
    if owned and result.exit_code and any("Apply failed with" in line for line in result.lines):
        task.context.progress("reverting fields that were changed outside helm")
        result = run(["--force-conflicts"])
    if result.exit_code:
        raise command_failed(task.name, f"helm upgrade {step.release}", result.exit_code, result.lines)


def _tracked_objects(release: Object, declared: StepInventory, kube: Kube) -> tuple[ObjectRef, ...]:
    """Return live refs of the release's record and objects, except those that another step also writes."""
    objects = [kube.get(*record_ref(release).address), *helm_handover.live_objects(release, kube).values()]
    return tuple(ref for live in objects if live and not declared.has(ref := helm_ref(live)))


def uninstall(
    releases: Iterable[HelmRelease],
    cluster: str,
    context: ApplyContext,
    declared: StepInventory | None = None,
) -> None:
    """Uninstall the releases that exist, sparing objects that other steps applied or have `declared`.

    Raises ToolMissing FG0741 without helm, or OperationFailed FG0740 with helm's output.
    """
    for release in releases:
        where = f"{release.namespace}/{release.name}" if release.namespace else release.name
        if context.tools.find("helm") is None:
            raise _no_helm(where, cluster)
        context.progress(f"uninstalling helm release {where}")
        clusters = {"lab": context.clusters.access(cluster)}
        client = _HelmClient(
            release, f"release {where} of cluster {cluster}", context, clusters, context.cancel
        )
        if status := client.status():
            helm_handover.detach(status, context.kube(cluster), context.owner, declared)
            client.run("uninstall", "--wait")


def _namespace_flag(release: HelmRelease) -> tuple[str, ...]:
    return ("--namespace", release.namespace) if release.namespace else ()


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


def _chart(task: StepTask, chart: str) -> str:
    """Resolve a local chart to its absolute path. Other references are passed to helm unchanged."""
    if "://" not in chart and not chart.startswith("/") and task.files.exists(chart):
        return str(task.files.path(chart))
    return chart


def _plain(value: object) -> object:
    """Convert mappings and tuples to the dicts and lists that the YAML dumper accepts."""
    if isinstance(value, Mapping):
        return {str(key): _plain(inner) for key, inner in value.items()}
    return [_plain(inner) for inner in value] if isinstance(value, (list, tuple)) else value


class _ValuesDumper(yaml.SafeDumper):
    """Quote every string, since helm reads `y`, `4571e23` and `0189` as other types than PyYAML does."""


_ValuesDumper.add_representer(
    str, lambda dumper, text: dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"')
)
