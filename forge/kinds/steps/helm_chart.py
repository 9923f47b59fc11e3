"""Build helm's arguments and values for a step, and render its chart."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import yaml

from forge.errors import OperationFailed
from forge.kinds.steps.commands import command_failed, kube_contexts
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import HelmRelease, Object
from forge.plan.resources import StepResource
from forge.spec.steps import HelmStep
from forge.stack.helm_storage import chart_objects

_VALUES = "{values}"


def chart_arguments(step: HelmStep, release: HelmRelease, files: Files) -> list[str]:
    chart = [step.chart, "--repo", step.repo] if step.repo else [_chart(files, step.chart)]
    argv = [release.name, *chart, "--version", step.version, "--namespace", release.namespace]
    if step.plain_http:
        argv.append("--plain-http")
    for path in step.values_files:
        argv += ["--values", str(files.path(path))]
    return [*argv, "--values", _VALUES]


def values_file(step: HelmStep) -> dict[str, bytes]:
    """Values go in a private file, to keep secrets out of argv."""
    return {_VALUES: yaml.dump(_plain(step.values), Dumper=_ValuesDumper).encode()}


def render_chart(
    step: HelmStep, release: HelmRelease, resource: StepResource, lab: LabAdapters, cancel: Cancel
) -> list[Object]:
    """Return the chart's objects without hooks, consulting the cluster if possible. Raises FG0740."""
    argv = [
        "helm",
        "template",
        *chart_arguments(step, release, lab.files.within(resource.root)),
        "--no-hooks",
    ]

    def render(contexts: Mapping[str, ClusterAccess], *flags: str) -> list[Object]:
        result = lab.tools.run(
            [*argv, *flags],
            files=values_file(step),
            contexts=contexts,
            progress=lambda _: None,
            cancel=cancel,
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
        return render(kube_contexts(resource, lab), "--dry-run=server", "--is-upgrade")
    return render({})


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
