"""The `helm` step."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from operator import not_
from typing import Any, Literal, final

import yaml
from pydantic import Field

from forge.errors import OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.interfaces.kube import Kube, read_namespace
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object, ObjectRef, StepOutput
from forge.plan.ownership import is_owned
from forge.spec.fields import Flag, Label, NonBlank, RelativePath, Text
from forge.stack.commands import command_failed, kube_contexts, secrets_to_mask
from forge.stack.directories import list_files
from forge.stack.drift import helm_ref
from forge.stack.embedded_limits import unserved_kinds
from forge.stack.handover import has_forge_fields, without_forge_marks
from forge.stack.helm_client import HelmClient
from forge.stack.helm_handover import ReleaseObjects, is_known, take_into_chart
from forge.stack.helm_storage import chart_objects, record_ref, release_objects, with_status
from forge.stack.inputs import File, StepInput, digest, is_local
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.recreate import delete_for_recreation
from forge.stack.step import StepSources, StepType
from forge.stack.task import StepResult, StepTask
from forge.stack.template import Scope

_VALUES = "{values}"
_RECOVERY = {
    "pending-install": "uninstalled",
    "uninstalling": "uninstalled",
    "pending-upgrade": "failed",
    "pending-rollback": "failed",
}
"""Statuses that a killed helm leaves, which block upgrades, and those from which it starts over.

Unlike `helm uninstall` or `rollback`, a change of status deletes no object that the release had adopted.
"""


@final
class HelmStep(StepType):
    """Installs or upgrades a Helm release."""

    TEMPLATED = ("chart", "version", "values", "repo", "values_files")
    RERUNS = True

    type: Literal["helm"] = Field(description="Install or upgrade a Helm release.")
    release: Label = Field(description="Name of the release.")
    chart: NonBlank = Field(description="Local path, OCI reference, or name in a repository.")
    version: NonBlank = Field(description="Version of the chart.")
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

    def inputs(self) -> Iterable[StepInput]:
        yield _RepositoryChart(self.chart) if self.repo else _Chart(self.chart)
        for index, path in enumerate(self.values_files):
            yield _ValuesFile(path, ("valuesFiles", index))

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()  # helm applies them: see `chart_objects`

    def programs(self) -> Iterable[str]:
        yield "helm"

    def helm_release(self) -> HelmRelease:
        return HelmRelease(self.namespace or "", self.release)

    def run(self, task: StepTask) -> StepResult:
        """Install or upgrade the release, and return its objects so that drift is detected.

        A release that predates Forge is upgraded but never adopted, repaired or tracked.
        """
        release, context = task.view.namespaces.release(self.helm_release()), task.context
        client = HelmClient(
            release, task.name, context, kube_contexts(task.resource, context.lab), task.deadline
        )
        before = client.status()
        if before is not None and not is_known(task, release):
            context.intend(ApplyIntent(task.identity))
            _upgrade(task, self, release, owned=False)
            return StepResult()
        aliases = [
            known for known in context.known if task.view.namespaces.recorded(known) == release != known
        ]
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
        _upgrade(task, self, release, owned=True)
        after = client.status()
        tracked = tuple(_track(task, after)) if after else ()
        task.kube.delete(objects.strays(tracked) if after else (), cancel=task.deadline)
        return StepResult(tracked, releases=(release,), detached=tuple(detached))

    def chart_objects(self, release: HelmRelease, sources: StepSources) -> list[Object]:
        """Return the chart's objects without hooks, consulting the cluster if possible. Raises FG0740."""
        argv = ["helm", "template", *_arguments(self, release, sources.files), "--no-hooks"]

        def template(contexts: Mapping[str, ClusterAccess], *flags: str) -> list[Object]:
            result = sources.lab.tools.run(
                [*argv, *flags],
                files=_values_file(self),
                contexts=contexts,
                progress=lambda _: None,
                cancel=sources.cancel,
            )
            if result.exit_code:
                raise command_failed(f"release {release.name}", "helm template", result.exit_code, ())
            objects = chart_objects(result.output.decode("utf-8", "replace"))
            return [
                {
                    **o,
                    "metadata": {
                        **o["metadata"],
                        "namespace": o["metadata"].get("namespace") or release.namespace,
                    },
                }
                for o in objects
            ]

        with suppress(OperationFailed):  # the cluster or the chart's CRDs may not exist yet
            return template(kube_contexts(sources.resource, sources.lab), "--dry-run=server", "--is-upgrade")
        return template({})

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        if self.repo or not sources.files.exists(self.chart):
            return ()  # planning a new lab needs no network
        return unserved_kinds(self.chart_objects(DefaultNamespaces().release(self.helm_release()), sources))

    def warnings(self, files: Files) -> Iterable[str]:
        """Warn about a chart path relative to a parent directory, which helm would read as REPO/NAME."""
        candidates = (posixpath.join("../" * levels, self.chart) for levels in range(8))
        found = next(
            (path for path in candidates if files.within(ANY_ROOT).exists(f"{path}/Chart.yaml")), None
        )
        if not self.repo and found not in (None, self.chart):
            yield f"chart {self.chart} is not next to forge.yaml; write `chart: {found}` and widen spec.root"

    def may_install_cni(self) -> bool:
        return True


class _Chart(StepInput):
    """A chart that is an input if it is a local file or directory."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        if is_local(self.name, files):
            yield from ((name, digest(files.read(name))) for name in list_files(self.name, files))


class _RepositoryChart(StepInput):
    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield from ()


class _ValuesFile(File):
    """A file of any size, since only helm reads it."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield self.name, files.digest(self.name)


def _set_status(release: Object, status: str, kube: Kube) -> None:
    address = record_ref(release).address
    if secret := kube.get(*address):
        data = {"release": with_status(secret["data"]["release"], status)}
        kube.patch(*address, {"metadata": {"labels": {"status": status}}, "data": data})


def _upgrade(task: StepTask, step: HelmStep, release: HelmRelease, *, owned: bool) -> None:
    argv = ["helm", "upgrade", "--install", *_arguments(step, release, task.files)]
    if step.namespace and read_namespace(task.kube, step.namespace) is None:
        argv.append("--create-namespace")  # needs cluster-wide rights even if the namespace exists
    if owned:
        argv.append("--reset-values")  # with empty values, helm would reuse the previous ones
    if step.wait:
        argv += ["--wait", "--timeout", f"{task.deadline.left + 1:.0f}s"]

    def run(*flags: str) -> CommandResult:
        return task.context.tools.run(
            [*argv, *flags],
            files=_values_file(step),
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


def _arguments(step: HelmStep, release: HelmRelease, files: Files) -> list[str]:
    chart = [step.chart, "--repo", step.repo] if step.repo else [_chart(files, step.chart)]
    argv = [release.name, *chart, "--version", step.version, "--namespace", release.namespace]
    if step.plain_http:
        argv.append("--plain-http")
    for path in step.values_files:
        argv += ["--values", str(files.path(path))]
    return [*argv, "--values", _VALUES]


def _values_file(step: HelmStep) -> dict[str, bytes]:
    """Values go in a private file, to keep secrets out of argv."""
    return {_VALUES: yaml.dump(_plain(step.values), Dumper=_ValuesDumper).encode()}


def _chart(files: Files, chart: str) -> str:
    """Resolve a local chart to its absolute path. Other references are passed to helm unchanged."""
    if "://" not in chart and not chart.startswith("/") and files.exists(chart):
        return str(files.path(chart))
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
