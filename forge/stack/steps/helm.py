"""The `helm` step."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from operator import not_
from typing import Any, Literal, Self, final

from pydantic import Field, model_validator

from forge import delete
from forge.errors import OperationFailed
from forge.notes import WarningNote
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.interfaces.kube import FORBIDDEN, read_namespace
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import Chart, HelmRelease, Object, ObjectRef, StepOutput
from forge.spec.fields import Flag, NonBlank, RelativePath, StepLabel, Text, missing_field_error
from forge.spec.typed_values import for_chart
from forge.stack.directories import list_files
from forge.stack.embedded_limits import unserved_kinds
from forge.stack.exec.commands import kube_contexts
from forge.stack.helm import kept_data
from forge.stack.helm.chart import ChartOptions, local_chart, render
from forge.stack.helm.chart_build import may_have_crds, needs_download
from forge.stack.helm.client import HelmClient, set_status
from forge.stack.helm.crds import apply_crds
from forge.stack.helm.handover import ReleaseObjects, is_known
from forge.stack.helm.history import is_undeployed
from forge.stack.helm.tracking import track_foreign, track_own
from forge.stack.helm.upgrade import check_dropped_data, upgrade
from forge.stack.helm.watch import ReleaseWatch
from forge.stack.inputs import File, StepInput, digest, is_local
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.objects.ignored_fields import DriftCheckedStep
from forge.stack.objects.other_labs import other_lab, revisions, taken
from forge.stack.recreate import delete_for_recreation
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask
from forge.stack.template import Scope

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
    TEMPLATED = ("chart", "version", "values", "repo", "values_files", "set_file")
    TYPED = {"values": for_chart}  # noqa: RUF012 - a ClassVar of the base
    RERUNS = True

    type: Literal["helm"] = Field(description="Install or upgrade a Helm release.")
    release: StepLabel = Field(description="Name of the release.")
    chart: NonBlank = Field(description="Local path, OCI reference, or name in a repository.")
    version: NonBlank | None = Field(
        default=None, description="Version of the chart; a local one needs none."
    )
    namespace: StepLabel | None = Field(default=None, description="Namespace, created if missing.")
    values: Mapping[Text, Any] = Field(
        default_factory=dict, repr=False, description="Chart values; strings may use templates."
    )
    values_files: tuple[RelativePath, ...] = Field(
        default=(), exclude_if=not_, description="Values files; later ones and `values` take precedence."
    )
    set_file: Mapping[NonBlank, RelativePath] = Field(
        default_factory=dict,
        exclude_if=not_,
        description="Values that are the content of a file, as key: path. It works as `--set-file` does.",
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
    may_regenerate: tuple[NonBlank, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Keys of the chart's Secrets, as KEY or SECRET/KEY, that helm may generate anew "
        "although the release has a volume claim.",
    )

    @model_validator(mode="after")
    def _pinned(self) -> Self:
        is_untagged = re.fullmatch(r"oci://[^/]+/[^:@{]+", self.chart)
        if self.version is None and (self.repo or is_untagged):
            raise missing_field_error("FG0105", "a chart from a repository or registry needs a version")
        return self

    def inputs(self) -> Iterable[StepInput]:
        yield _RepositoryChart(self.chart) if self.repo else _Chart(self.chart)
        for index, path in enumerate(self.values_files):
            yield _ValuesFile(path, ("valuesFiles", index))
        for key, path in self.set_file.items():
            yield _ValuesFile(path, ("setFile", key))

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
        options = self.chart_options()
        before = client.status()
        watch = ReleaseWatch(task, release, waits=self.wait, last_revision=before["version"] if before else 0)
        if before is not None and not is_known(task, release):
            context.intend(ApplyIntent(task.identity))
            check_dropped_data(task, options, ReleaseObjects(release, task.kube))
            flags = _flags(task, self, _apply_crds(task, self, release))
            upgrade(task, options, client, watch, flags, owned=False, may_regenerate=self.may_regenerate)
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
        was_undeployed = before is not None and is_undeployed(revisions(release, task.kube))
        if not was_undeployed:
            check_dropped_data(task, options, objects)
        if before and (status := _RECOVERY.get(before["info"]["status"])):
            context.progress(f"release {release.name} was interrupted; running helm again")
            set_status(before, status, task.kube)
        for ref in objects.strays(()):
            delete_for_recreation(task, ref)
        crds = _apply_crds(task, self, release)
        flags = _flags(task, self, crds)
        upgrade(task, options, client, watch, flags, owned=True, may_regenerate=self.may_regenerate)
        after = client.status()
        tracked = track_own(task, release, after, crds or []) if after else ()
        strays = objects.strays(tracked) if after else []
        # Some charts render a claim or a password only while it does not exist, so a second installation
        # drops it.
        kept = kept_data.worth_keeping(strays, release, task.kube) if was_undeployed else []
        for ref in kept:
            context.progress(WarningNote(f"keeping {ref}, which the chart no longer has"))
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
            self.set_file,
            self.plain_http,
            self.skip_crds,
        )

    def files_of_values(self) -> Iterable[tuple[str, str]]:
        return [*(("", path) for path in self.values_files), *self.set_file.items()]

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
            task.context.progress(WarningNote(f"the chart's CRDs are not updated: {error.what}"))
        elif error.code != "FG0740":  # `helm upgrade` will say why the chart cannot be rendered
            raise
        return None


def _flags(task: StepTask, step: HelmStep, crds: list[Object] | None) -> list[str]:
    """Return the helm flags for a step's own settings. *crds* is the result of `_apply_crds`."""
    flags = []
    if step.skip_crds or crds is not None:
        flags.append("--skip-crds")
    # `--create-namespace` needs cluster-wide rights even if the namespace exists. A user with rights in only
    # that namespace could not install anything if the flag were always passed.
    if step.namespace and read_namespace(task.kube, step.namespace) is None:
        flags.append("--create-namespace")
    if step.wait:
        flags.append("--wait")
    return flags
