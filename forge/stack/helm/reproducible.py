"""Tell whether upgrading a release with an unchanged chart and unchanged values would change nothing."""

from __future__ import annotations

import io
import re
import tarfile
import zlib
from collections.abc import Mapping

from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.stack.helm.chart import ChartOptions, local_chart
from forge.stack.helm.local_chart import LocalChart
from forge.stack.inputs import is_local

_EXACT_VERSION = re.compile(r"v?\d+\.\d+\.\d+([-+][\w.+-]+)?")
_ACTION = re.compile(rb"\{\{.*?(?:\}\}|\Z)", re.DOTALL)
_READS_THE_CLUSTER = re.compile(rb"\blookup\s+[\"`\\$.(]|\.Capabilities\.APIVersions")


def is_reproducible(options: ChartOptions, files: Files) -> bool:
    """Return True if a helm step with unchanged inputs would render the same release, so it can be skipped.

    Returns False if helm may find a newer chart, or if a local chart or the values read the cluster, as with
    `lookup`. Such a release may see what an earlier step has just changed. A remote chart's templates are not
    read, because planning must work without a network.
    """
    if "{{" in options.chart or _value_reads_the_cluster(options.values):
        return False
    try:
        if any(_reads_the_cluster(path, files.read(path)) for path in _existing(options.values_files, files)):
            return False
        if options.repo or not is_local(options.chart, files):
            tag = options.chart.rpartition("/")[2].partition(":")[2]
            return "@sha256:" in options.chart or bool(_EXACT_VERSION.fullmatch(options.version or tag))
        chart = local_chart(options.chart, files)
        if chart is None:
            return not _reads_the_cluster(options.chart, files.read(options.chart))
        return all(map(_is_fixed, chart.with_sources()))
    except ForgeError:
        return False  # the step reports a chart that cannot be read


def _is_fixed(chart: LocalChart) -> bool:
    for dependency in chart.dependencies:
        is_remote = dependency.source is None and dependency.repository
        if is_remote and not _EXACT_VERSION.fullmatch(dependency.locked or dependency.version):
            return False
    return not any(_reads_the_cluster(name, chart.files.read(path)) for name, path in chart.paths.items())


def _existing(paths: tuple[str, ...], files: Files) -> list[str]:
    """Return the paths that exist, leaving out templates and files that a step has yet to write."""
    return [path for path in paths if "{{" not in path and files.exists(path)]


def _value_reads_the_cluster(value: object) -> bool:
    """Return True if an inline value holds a template that reads the cluster, for a chart's `tpl`."""
    if isinstance(value, str):
        return "{{" in value and bool(_READS_THE_CLUSTER.search(value.encode(errors="replace")))
    if isinstance(value, Mapping):
        return any(map(_value_reads_the_cluster, value.values()))
    return isinstance(value, (list, tuple)) and any(map(_value_reads_the_cluster, value))


def _reads_the_cluster(name: str, content: bytes) -> bool:
    """Return whether a file, or any file of a packaged chart, has a template that reads the cluster.

    Templates are not only in `templates/`: with `tpl`, a chart can render its values and its other files.
    """
    if name.endswith((".tgz", ".tar.gz")):
        return _archive_reads_the_cluster(content)
    if "templates" in name.split("/"):
        return bool(_READS_THE_CLUSTER.search(content))
    return not name.endswith(".md") and any(map(_READS_THE_CLUSTER.search, _ACTION.findall(content)))


def _archive_reads_the_cluster(content: bytes) -> bool:
    try:
        with tarfile.open(fileobj=io.BytesIO(content)) as archive:
            for member in archive:
                file = archive.extractfile(member) if member.isfile() else None
                if file is not None and _reads_the_cluster(member.name, file.read()):
                    return True
    except (tarfile.TarError, zlib.error, EOFError, OSError):
        return True  # Nothing is known about an archive that cannot be read, so its release is not skipped.
    return False
