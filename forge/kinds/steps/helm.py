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


def helm(work: StepTask, step: HelmStep) -> StepResult:
    """`helm upgrade --install`; the values go by a private file, since they may hold what argv must not. A
    release that was there before Forge is changed and never becomes Forge's."""
    release = HelmRelease(step.namespace or "", step.release)
    ours = release in work.site.known or not _is_installed(work, release)
    releases = (release,) if ours else ()
    work.site.intend(ApplyIntent(work.identity, releases=releases))
    argv = ["helm", "upgrade", "--install", step.release, _chart(work, step.chart), "--version", step.version]
    if step.namespace:
        argv += ["--namespace", step.namespace, "--create-namespace"]
    values = yaml.safe_dump(_plain(step.values)).encode()
    ran = work.site.tools.run(
        [*argv, "--values", _VALUES],
        files={_VALUES: values},
        contexts=kube_contexts(work),
        secrets=tuple(secrets_to_mask(work)),
        progress=work.site.progress,
        cancel=work.until,
    )
    if ran.exit_code:
        raise command_failed(work.name, f"helm upgrade {step.release}", ran.exit_code, ran.lines)
    return StepResult(releases=releases)


def _is_installed(work: StepTask, release: HelmRelease) -> bool:
    """Whether helm knows it already. Raises FG0740 where helm cannot say."""
    argv = ("helm", "status", release.name, *_namespace_flag(release))
    ran = work.site.tools.run(argv, contexts=kube_contexts(work), progress=lambda _: None, cancel=work.until)
    if ran.exit_code and not _is_not_found(ran):
        raise command_failed(work.name, f"helm status {release.name}", ran.exit_code, ran.lines)
    return ran.exit_code == 0


def uninstall(releases: Iterable[HelmRelease], cluster: str, site: ApplyContext) -> None:
    """Takes away what helm installed, and waits for it. What is gone is a success. Raises ToolMissing FG0741
    without helm, OperationFailed FG0740 with what it says."""
    for release in releases:
        where = f"{release.namespace}/{release.name}" if release.namespace else release.name
        if site.tools.find("helm") is None:
            raise _no_helm(where, cluster)
        site.progress(f"uninstalling helm release {where}")
        ran = site.tools.run(
            ("helm", "uninstall", release.name, *_namespace_flag(release), "--wait"),
            contexts={"lab": site.clusters.access(cluster)},
            progress=site.progress,
            cancel=site.cancel,
        )
        if ran.exit_code and not _is_not_found(ran):
            name = f"release {where} of cluster {cluster}"
            raise command_failed(name, f"helm uninstall {release.name}", ran.exit_code, ran.lines)


def _namespace_flag(release: HelmRelease) -> tuple[str, ...]:
    return ("--namespace", release.namespace) if release.namespace else ()


def _is_not_found(ran: CommandResult) -> bool:
    """helm's words for a release that is not there; its exit code is that of every failure."""
    return any("release: not found" in line.lower() for line in ran.lines)


def _no_helm(where: str, cluster: str) -> ToolMissing:
    return ToolMissing(
        "FG0741",
        f"helm release {where} of cluster {cluster} cannot be uninstalled",
        why="helm installed it, and the command 'helm' is not on PATH any more",
        hint="install helm, then run it again",
        changed=False,
    )


def _chart(work: StepTask, chart: str) -> str:
    """A folder below forge.yaml's is a path; everything else is helm's to find."""
    if "://" not in chart and not chart.startswith("/") and work.files.exists(chart):
        return str(work.files.path(chart))
    return chart


def _plain(value: object) -> object:
    """Frozen mappings and tuples as YAML writes them."""
    if isinstance(value, Mapping):
        return {str(key): _plain(inner) for key, inner in value.items()}
    return [_plain(inner) for inner in value] if isinstance(value, (list, tuple)) else value
