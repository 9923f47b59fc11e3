"""Tell whether upgrading a release with an unchanged chart and unchanged values would change nothing."""

from __future__ import annotations

import re

from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.stack.helm.chart import ChartOptions, local_chart
from forge.stack.helm.local_chart import LocalChart
from forge.stack.inputs import is_local

_EXACT_VERSION = re.compile(r"v?\d+\.\d+\.\d+([-+][\w.+-]+)?")
_READS_THE_CLUSTER = re.compile(rb"\blookup\s+[\"$.(]|\.Capabilities\.APIVersions")


def is_reproducible(options: ChartOptions, files: Files) -> bool:
    """Return False if helm may find a newer chart, or if a local chart's templates read the cluster.

    Such templates may see what an earlier step has just changed. A remote chart's templates are not read,
    because planning must work without a network.
    """
    if "{{" in options.chart:
        return False
    try:
        if options.repo or not is_local(options.chart, files):
            tag = options.chart.rpartition("/")[2].partition(":")[2]
            return "@sha256:" in options.chart or bool(_EXACT_VERSION.fullmatch(options.version or tag))
        chart = local_chart(options.chart, files)
        return chart is None or all(map(_is_fixed, chart.with_sources()))
    except ForgeError:
        return False  # the step reports a chart that cannot be read


def _is_fixed(chart: LocalChart) -> bool:
    for dependency in chart.dependencies:
        is_remote = dependency.source is None and dependency.repository
        if is_remote and not _EXACT_VERSION.fullmatch(dependency.locked or dependency.version):
            return False
    templates = (path for name, path in chart.paths.items() if "templates" in name.split("/"))
    return not any(_READS_THE_CLUSTER.search(chart.files.read(path)) for path in templates)
