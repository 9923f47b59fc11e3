"""Turn a helm step's chart and values into helm's arguments, and render the chart."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import field

import yaml

from forge.errors import OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.files import Files
from forge.plan.objects import Chart, HelmRelease
from forge.stack.exec.commands import command_failed, kube_contexts
from forge.stack.helm.chart_build import build, needs_build
from forge.stack.helm.local_chart import LocalChart, read_chart
from forge.stack.helm.storage import split_crds
from forge.stack.inputs import is_local
from forge.stack.step import StepSources
from praxis_frozen import Frozen

_VALUES = "{values}"
_ARCHIVE = "{chart}"


class ChartOptions(Frozen):
    """The fields of a helm step that decide what its chart renders."""

    chart: str
    repo: str | None
    version: str | None
    values: Mapping[str, object] = field(repr=False)
    values_files: tuple[str, ...]
    set_file: Mapping[str, str]
    plain_http: bool
    skip_crds: bool


class ChartArguments(Frozen):
    """The arguments and files that `helm upgrade` and `helm template` share.

    Values go in a private file, never in argv.

    Attributes:
        in_scratch: True if helm must run in an empty folder. A local file or folder then has the same name as
            the repository's chart, and helm 3 would prefer the local one.
    """

    argv: list[str]
    files: dict[str, bytes]
    in_scratch: bool


def local_chart(chart: str, files: Files) -> LocalChart | None:
    """Return the chart if it is a local directory, and otherwise None."""
    return read_chart(chart, files) if is_local(chart, files) and files.folder(chart) is not None else None


def chart_arguments(options: ChartOptions, release: HelmRelease, sources: StepSources) -> ChartArguments:
    """Build helm's arguments for a chart and its values.

    Raises FG0766 if the chart's dependencies cannot be built.
    """
    files = {_VALUES: yaml.dump(_plain(options.values), Dumper=_ValuesDumper).encode()}
    transport = ["--plain-http"] if options.plain_http else []
    if options.repo:
        chart = [options.chart, "--repo", options.repo]
    elif (local := local_chart(options.chart, sources.files)) and needs_build(local):
        chart, files[_ARCHIVE] = [_ARCHIVE], build(local, sources, transport)
    else:
        chart = [
            str(sources.files.path(options.chart))
            if is_local(options.chart, sources.files)
            else options.chart
        ]
    argv = [release.name, *chart, *(["--version", options.version] if options.version else [])]
    argv += ["--namespace", release.namespace, *transport]
    for path in options.values_files:
        argv += ["--values", str(sources.files.path(path))]
    for key, path in options.set_file.items():
        # helm splits this flag at commas.
        argv += ["--set-file", f"{key}={re.sub(r'([,\\])', r'\\\1', str(sources.files.path(path)))}"]
    return ChartArguments(
        [*argv, "--values", _VALUES], files, bool(options.repo) and is_local(options.chart, sources.files)
    )


def render(options: ChartOptions, release: HelmRelease, sources: StepSources) -> Chart:
    """Render the chart without hooks, consulting the cluster if possible. Raises FG0740 or FG0766."""
    arguments = chart_arguments(options, release, sources)
    argv = [
        "helm",
        "template",
        *arguments.argv,
        "--no-hooks",
        *([] if options.skip_crds else ["--include-crds"]),
    ]

    def template(contexts: Mapping[str, ClusterAccess], *flags: str) -> Chart:
        result = sources.lab.tools.run(
            [*argv, *flags],
            files=arguments.files,
            in_scratch=arguments.in_scratch,
            contexts=contexts,
            progress=lambda _: None,
            cancel=sources.cancel,
        )
        if result.exit_code:
            raise command_failed(f"release {release.name}", "helm template", result.exit_code, ())
        return split_crds(result.whole_output("helm template").decode("utf-8", "replace"), release.namespace)

    # Helm 3 reads the cluster's capabilities only with --validate, which helm 4 refuses beside --dry-run.
    for flags in (["--validate"], []):
        with suppress(OperationFailed):  # the cluster or the chart's CRDs may not exist yet
            contexts = kube_contexts(sources.resource, sources.lab)
            return template(contexts, "--dry-run=server", "--is-upgrade", *flags)
    return template({})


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
