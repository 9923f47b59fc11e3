"""The `helm` step: install, upgrade and uninstall releases."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import yaml

from forge.errors import ToolMissing
from forge.kinds.steps.exec import kube_contexts, secrets_to_mask
from forge.kinds.steps.manifests import command_failed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease
from forge.spec.steps import HelmStep

_VALUES = "{values}"


def helm(task: StepTask, step: HelmStep) -> StepResult:
    """Run `helm upgrade --install`, passing values in a private file to keep secrets out of argv.

    A release that predates Forge is upgraded but never adopted.
    """
    release = HelmRelease(step.namespace or "", step.release)
    ours = release in task.context.known or not _is_installed(task, release)
    releases = (release,) if ours else ()
    task.context.intend(ApplyIntent(task.identity, releases=releases))
    argv = ["helm", "upgrade", "--install", step.release, _chart(task, step.chart), "--version", step.version]
    if step.namespace:
        argv += ["--namespace", step.namespace, "--create-namespace"]
    values = yaml.safe_dump(_plain(step.values)).encode()
    result = task.context.tools.run(
        [*argv, "--values", _VALUES],
        files={_VALUES: values},
        contexts=kube_contexts(task),
        secrets=tuple(secrets_to_mask(task)),
        progress=task.context.progress,
        cancel=task.deadline,
    )
    if result.exit_code:
        raise command_failed(task.name, f"helm upgrade {step.release}", result.exit_code, result.lines)
    return StepResult(releases=releases)


def _is_installed(task: StepTask, release: HelmRelease) -> bool:
    """Whether the release exists. Raises OperationFailed FG0740 if `helm status` fails otherwise."""
    argv = ("helm", "status", release.name, *_namespace_flag(release))
    result = task.context.tools.run(
        argv, contexts=kube_contexts(task), progress=lambda _: None, cancel=task.deadline
    )
    if result.exit_code and not _is_not_found(result):
        raise command_failed(task.name, f"helm status {release.name}", result.exit_code, result.lines)
    return result.exit_code == 0


def uninstall(releases: Iterable[HelmRelease], cluster: str, context: ApplyContext) -> None:
    """Uninstall the releases that exist and wait for their deletion.

    Raises ToolMissing FG0741 without helm, or OperationFailed FG0740 with helm's output.
    """
    for release in releases:
        where = f"{release.namespace}/{release.name}" if release.namespace else release.name
        if context.tools.find("helm") is None:
            raise _no_helm(where, cluster)
        context.progress(f"uninstalling helm release {where}")
        result = context.tools.run(
            ("helm", "uninstall", release.name, *_namespace_flag(release), "--wait"),
            contexts={"lab": context.clusters.access(cluster)},
            progress=context.progress,
            cancel=context.cancel,
        )
        if result.exit_code and not _is_not_found(result):
            name = f"release {where} of cluster {cluster}"
            raise command_failed(name, f"helm uninstall {release.name}", result.exit_code, result.lines)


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
