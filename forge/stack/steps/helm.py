"""The `helm` step."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from operator import not_
from typing import Any, Literal, Self, final

from pydantic import Field, model_validator

from forge import delete
from forge.errors import OperationFailed
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.interfaces.kube import FORBIDDEN, read_namespace
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import Chart, HelmRelease, Object, ObjectRef, StepOutput
from forge.plan.ownership import ENVIRONMENT, ENVIRONMENT_ID
from forge.plan.reports.run import VERBOSE_ONLY
from forge.spec.fields import Flag, Label, NonBlank, RelativePath, Text, field_error
from forge.stack.commands import command_failed, kube_contexts
from forge.stack.directories import list_files
from forge.stack.embedded_limits import unserved_kinds
from forge.stack.helm import reinstall
from forge.stack.helm.chart import ChartOptions, chart_arguments, local_chart, render
from forge.stack.helm.chart_build import may_have_crds, needs_download
from forge.stack.helm.client import HelmClient, set_status
from forge.stack.helm.crds import apply_crds
from forge.stack.helm.handover import ReleaseObjects, is_known, reset_adopted, take_into_chart
from forge.stack.helm.tracking import track_foreign, track_own
from forge.stack.helm.watch import ReleaseWatch
from forge.stack.helm.webhooks import (
    KEEP_HISTORY,
    WEBHOOK_DOWN,
    WEBHOOK_HINT,
    is_webhook_down,
    outlast_webhooks,
)
from forge.stack.ignored_fields import DriftCheckedStep
from forge.stack.inputs import File, StepInput, digest, is_local
from forge.stack.inventory import identities
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.other_labs import other_lab, revisions, taken
from forge.stack.recreate import delete_for_recreation
from forge.stack.step import StepSources
from forge.stack.string_data import without_quoted_secrets
from forge.stack.task import RunnableStep, StepResult, StepTask
from forge.stack.template import Scope

_CONFLICT = "Apply failed with"
_NOT_ADOPTED = "cannot be imported"
_NOT_PATCHED = "cannot patch"
_REPAIRED = (_CONFLICT, _NOT_ADOPTED, _NOT_PATCHED, WEBHOOK_DOWN, "error occurred:", "errors occurred:")
_RECOVERY = {
    "pending-install": "failed",
    "uninstalling": "uninstalled",
    "pending-upgrade": "failed",
    "pending-rollback": "failed",
}
"""Maps each release status that a killed helm leaves to a status from which helm can upgrade again.

Unlike `helm uninstall` or `rollback`, a change of status deletes no object that the release had adopted.
"""


@final
class HelmStep(DriftCheckedStep, RunnableStep):
    """Installs or upgrades a Helm release."""

    SHOWN = ("chart", "version")
    TEMPLATED = ("chart", "version", "values", "repo", "values_files")
    RERUNS = True

    type: Literal["helm"] = Field(description="Install or upgrade a Helm release.")
    release: Label = Field(description="Name of the release.")
    chart: NonBlank = Field(description="Local path, OCI reference, or name in a repository.")
    version: NonBlank | None = Field(
        default=None, description="Version of the chart; a local one needs none."
    )
    namespace: Label | None = Field(default=None, description="Namespace, created if missing.")
    values: Mapping[Text, Any] = Field(
        default_factory=dict, repr=False, description="Chart values; strings may use templates."
    )
    values_files: tuple[RelativePath, ...] = Field(
        default=(), exclude_if=not_, description="Values files; later ones and `values` take precedence."
    )
    repo: Text | None = Field(
        default=None,
        exclude_if=not_,
        pattern=r"^[^@\s]+$",
        description="URL of the repository that has `chart`, without credentials.",
    )
    plain_http: Flag = Field(default=False, exclude_if=not_, description="Reach an OCI registry without TLS.")
    wait: Flag = Field(default=False, exclude_if=not_, description="Wait until the release is ready.")
    skip_crds: Flag = Field(default=False, exclude_if=not_, description="Leave out the chart's `crds/`.")

    @model_validator(mode="after")
    def _pinned(self) -> Self:
        is_untagged = re.fullmatch(r"oci://[^/]+/[^:@{]+", self.chart)
        if self.version is None and (self.repo or is_untagged):
            raise field_error("FG0105", "a chart from a repository or registry needs a version")
        return self

    def inputs(self) -> Iterable[StepInput]:
        yield _RepositoryChart(self.chart) if self.repo else _Chart(self.chart)
        for index, path in enumerate(self.values_files):
            yield _ValuesFile(path, ("valuesFiles", index))

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()  # helm applies them: see `render_chart`

    def programs(self) -> Iterable[str]:
        yield "helm"

    def helm_release(self) -> HelmRelease:
        return HelmRelease(self.namespace or "", self.release)

    def run(self, task: StepTask) -> StepResult:
        """Install or upgrade the release, and return its objects so that drift can be detected.

        A release that someone installed without Forge is upgraded and checked for readiness, but never
        labelled, repaired or removed. Raises NotOurs FG0765 if the release belongs to another lab.
        """
        release, context = task.view.namespaces.release(self.helm_release()), task.context
        client = HelmClient(
            release, task.name, context, kube_contexts(task.resource, context.lab), task.deadline
        )
        if lab := other_lab(release, task.kube, context.owner):
            raise taken(task.name, f"helm release {release.namespace}/{release.name}", lab)
        before = client.status()
        watch = ReleaseWatch(task, release, waits=self.wait, last_revision=before["version"] if before else 0)
        if before is not None and not is_known(task, release):
            context.intend(ApplyIntent(task.identity))
            _check_dropped_data(task, self, ReleaseObjects(release, task.kube))
            _upgrade(task, self, client, watch, _apply_crds(task, self, release), owned=False)
            after = client.status()
            return StepResult(track_foreign(after, task.kube) if after else ())
        aliases = [
            known for known in context.known if task.view.namespaces.recorded(known) == release != known
        ]
        context.intend(ApplyIntent(task.identity, releases=(release, *aliases)))
        objects = ReleaseObjects(release, task.kube)
        detached = objects.offer(task.view, task.resource, task.key, context)
        objects.detach_moved(context.owner)
        objects.reclaim_fields(task.view)
        is_reinstall = before is not None and reinstall.needs_install(revisions(release, task.kube))
        if is_reinstall:
            reinstall.refuse_loss_of_hook_data(task, release)
        else:
            _check_dropped_data(task, self, objects)
        if before and (status := _RECOVERY.get(before["info"]["status"])):
            context.progress(f"release {release.name} was interrupted; running helm again")
            set_status(before, status, task.kube)
        for ref in objects.strays(()):
            delete_for_recreation(task, ref)
        crds = _apply_crds(task, self, release)
        if is_reinstall:
            context.progress(f"release {release.name} is not deployed; installing it again, with its hooks")
            reinstall.apply_edits(task, release, _rendered_objects(task, self, release))
        _upgrade(task, self, client, watch, crds, owned=True)
        after = client.status()
        tracked = track_own(task, release, after, crds or []) if after else ()
        strays = objects.strays(tracked) if after else []
        # Some charts render a claim only while it does not exist, so a second installation drops it.
        kept = delete.with_data(strays, task.kube) if is_reinstall else []
        for ref in kept:
            context.progress(f"warning: keeping {ref}, which the chart no longer has")
        strays = [ref for ref in strays if ref not in kept]
        delete.known_objects(strays, task.cluster, context, task.deadline)
        return StepResult(tracked, releases=(release,), detached=tuple(detached))

    def chart_options(self) -> ChartOptions:
        return ChartOptions(
            self.chart,
            self.repo,
            self.version,
            self.values,
            self.values_files,
            self.plain_http,
            self.skip_crds,
        )

    def render_chart(self, release: HelmRelease, sources: StepSources) -> Chart:
        return render(self.chart_options(), release, sources)

    def waits_for_workloads(self) -> bool:
        return self.wait

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        if self.repo or not sources.files.exists(self.chart):
            return ()  # planning a new lab needs no network
        if (local := local_chart(self.chart, sources.files)) and needs_download(local):
            return ()
        release = DefaultNamespaces().release(self.helm_release())
        return unserved_kinds(self.render_chart(release, sources).objects)

    def warnings(self, files: Files) -> Iterable[str]:
        """Yield a warning if the chart's path exists only relative to a parent folder of forge.yaml.

        helm would read such a path as REPO/NAME.
        """
        candidates = (posixpath.join("../" * levels, self.chart) for levels in range(8))
        found = next(
            (path for path in candidates if files.within(ANY_ROOT).exists(f"{path}/Chart.yaml")), None
        )
        if not self.repo and found not in (None, self.chart):
            yield f"chart {self.chart} is not next to forge.yaml; write `chart: {found}` and widen spec.root"

    def may_install_cni(self) -> bool:
        return True


class _Chart(StepInput):
    """The `chart` of a helm step, as an input of its fingerprint. Only a local chart's files are hashed."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        if (chart := local_chart(self.name, files)) is None:
            return self.released_hashes(scope, files)
        return (
            (path, part.files.digest(path)) for part in chart.with_sources() for path in part.paths.values()
        )

    def released_hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        if is_local(self.name, files):
            yield from ((name, digest(files.read(name))) for name in list_files(self.name, files))


class _RepositoryChart(StepInput):
    IS_PATH = False

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield from ()


class _ValuesFile(File):
    """A values file. It has no size limit, because only helm parses it."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield self.name, files.digest(self.name)


def _check_dropped_data(task: StepTask, step: HelmStep, objects: ReleaseObjects) -> None:
    """Check with the deletion policy before helm deletes objects with data that its chart has dropped.

    Raises an error if the policy does not allow that.
    """
    holding = delete.with_data(objects.strays(()), task.kube)
    if holding and objects.release in task.view.releases_after(task.resource):
        # The view has the chart with the values of the release's last step.
        chart = step.render_chart(objects.release, task.sources)
        kept = identities(map(ObjectRef.of, chart.objects))
        dropped = [ref for ref in holding if ref.identity not in kept]
    else:
        dropped = [ref for ref in holding if task.view.has_left(ref, objects.release)]
    delete.before_helm(dropped, task.cluster, task.context)


def _rendered_objects(task: StepTask, step: HelmStep, release: HelmRelease) -> list[Object]:
    """Return the objects of a step's chart, or [] if `helm template` fails. The upgrade then says why."""
    try:
        return step.render_chart(release, task.sources).objects
    except OperationFailed as error:
        if error.code != "FG0740":
            raise
        return []


def _apply_crds(task: StepTask, step: HelmStep, release: HelmRelease) -> list[Object] | None:
    """Apply the CRDs in a chart's `crds/`, and return the manifests of those that this release maintains.

    Returns None if Forge applies none, and leaves them to helm.
    """
    local = None if step.repo else local_chart(step.chart, task.files)
    if step.skip_crds or (local and not may_have_crds(local)):
        return None
    try:
        crds = step.render_chart(release, task.sources).crds
        return apply_crds(task, release, crds) if crds else None
    except OperationFailed as error:
        if error.code == FORBIDDEN:
            task.context.progress(f"warning: the chart's CRDs are not updated: {error.what}")
        elif error.code != "FG0740":  # `helm upgrade` will say why the chart cannot be rendered
            raise
        return None


def _upgrade(
    task: StepTask,
    step: HelmStep,
    client: HelmClient,
    watch: ReleaseWatch,
    crds: list[Object] | None,
    *,
    owned: bool,
) -> None:
    """Run helm to install or upgrade the release, and retry after the failures that Forge can handle.

    It waits for a webhook that does not answer. For a release that is *owned* by the lab, it also retries
    once after handing existing objects to the release, after resetting objects that helm could not patch, and
    with `--force-conflicts`. Raises OperationFailed FG0740 if helm still fails.
    """
    release = client.release
    arguments, owner = chart_arguments(step.chart_options(), release, task.sources), task.context.owner
    argv = list(arguments.argv)
    if step.skip_crds or crds is not None:
        argv.append("--skip-crds")
    # `--create-namespace` needs cluster-wide rights even if the namespace exists. A user with rights in only
    # that namespace could not install anything if the flag were always passed.
    if step.namespace and read_namespace(task.kube, step.namespace) is None:
        argv.append("--create-namespace")
    if owned:
        argv.append(f"--labels={ENVIRONMENT}={owner.environment},{ENVIRONMENT_ID}={owner.environment_id}")
    if step.wait:
        argv.append("--wait")

    def report(line: str) -> None:
        # These errors are not shown as progress. Either Forge repairs the cause below, or the step's own
        # error quotes them.
        if not any(text in line for text in _REPAIRED):
            task.context.progress(VERBOSE_ONLY + without_quoted_secrets(line))

    def run_once(*flags: str) -> CommandResult:
        command = _next_command(task, release, [*argv, *flags], owned=owned)
        # Forge's own deadline passes first, so that the error can say what helm was waiting for.
        command += ["--timeout", f"{task.deadline.left_of_all + 2:.0f}s"]
        with watch.while_helm_runs(owned=owned):
            return task.context.tools.run(
                command,
                files=arguments.files,
                in_scratch=arguments.in_scratch,
                contexts=kube_contexts(task.resource, task.context.lab),
                secrets=task.context.secrets(),
                progress=report,
                cancel=watch,
            )

    run = partial(outlast_webhooks, task, client, run_once)
    result = run()
    if owned and _failed_with(result, _NOT_ADOPTED) and take_into_chart(task, release):
        result = run()
    if owned and _failed_with(result, _NOT_PATCHED) and reset_adopted(task, release, "\n".join(result.lines)):
        result = run()
    # Only a release that uses server-side apply has conflicts, and only it accepts the flag.
    if owned and _failed_with(result, _CONFLICT):
        task.context.progress("reverting fields that were changed outside helm")
        result = run("--force-conflicts")
    if result.exit_code:
        lines = tuple(map(without_quoted_secrets, result.lines))
        error = command_failed(task.name, f"helm upgrade {step.release}", result.exit_code, lines)
        error.hint = WEBHOOK_HINT if is_webhook_down(result) else error.hint
        watch.explain_failure(error)
        raise error


def _next_command(task: StepTask, release: HelmRelease, arguments: list[str], *, owned: bool) -> list[str]:
    """Delete the hooks left by failed attempts, and return the helm command line for the next attempt.

    That is `helm install --replace` if the lab's release has only failed or was uninstalled, and otherwise
    `helm upgrade --install`. For a release that is not *owned*, nothing is deleted.
    """
    if not owned:
        return ["helm", "upgrade", "--install", *arguments]
    if reinstall.needs_install(revisions(release, task.kube)):
        reinstall.delete_leftover_hooks(task, release, "install")
        return ["helm", "install", "--replace", *(one for one in arguments if one != KEEP_HISTORY)]
    reinstall.delete_leftover_hooks(task, release, "upgrade")
    # With empty values, helm would reuse the previous ones.
    return ["helm", "upgrade", "--install", *arguments, "--reset-values"]


def _failed_with(result: CommandResult, text: str) -> bool:
    return bool(result.exit_code) and any(text in line for line in result.lines)
