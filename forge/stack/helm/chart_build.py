"""Pack a local chart with its dependencies, without writing to its directory.

A `file://` dependency always comes from its source. Another is downloaded unless `charts/` has it.
"""

import io
import json
import re
import tarfile
from collections.abc import Mapping, Sequence

from forge.errors import OperationFailed
from forge.stack.helm.local_chart import Dependency, LocalChart
from forge.stack.step import StepSources

_VERSION = r"v?\d+\.\d+\.\d+([-+][\w.+-]+)?"


def needs_build(chart: LocalChart) -> bool:
    return any(one.source or _is_missing(chart, one) for one in chart.dependencies)


def needs_download(chart: LocalChart) -> bool:
    return any(_is_missing(part, one) for part in chart.with_sources() for one in part.dependencies)


def may_have_crds(chart: LocalChart) -> bool:
    names = (name for part in chart.with_sources() for name in part.paths)
    return needs_download(chart) or any(name.startswith(("crds/", "charts/")) for name in names)


def build(chart: LocalChart, sources: StepSources, flags: Sequence[str]) -> bytes:
    """Return a .tgz archive of a local Helm chart with all of its dependencies.

    `flags` go to `helm dependency update`. Raises OperationFailed FG0766.
    """
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as archive:
        for name, data in _contents(chart, sources, flags).items():
            entry = tarfile.TarInfo(f"chart/{name}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()


def _contents(chart: LocalChart, sources: StepSources, flags: Sequence[str]) -> dict[str, bytes]:
    built = [one for one in chart.dependencies if one.source or _is_missing(chart, one)]
    stale = {name for one in built for name in _copies(chart, one)}
    stale -= {name for one in chart.dependencies if one not in built for name in _usable_copies(chart, one)}
    contents = {name: chart.files.read(path) for name, path in chart.paths.items() if name not in stale}
    unresolved = [one for one in built if not one.source or one.version not in ("", one.source.version)]
    contents |= _resolve(chart, unresolved, sources, flags) if unresolved else {}
    for source in (one.source for one in built if one.source):
        folder = f"charts/{source.name}-{source.version}"
        contents.pop(f"{folder}.tgz", None)
        contents |= {f"{folder}/{name}": data for name, data in _contents(source, sources, flags).items()}
    return contents


def _copies(chart: LocalChart, dependency: Dependency) -> list[str]:
    pattern = re.compile(rf"charts/{re.escape(dependency.name)}(-v?\d+(\.[^/]*)?)?(\.tgz|/.*)")
    return list(filter(pattern.fullmatch, chart.paths))


def _usable_copies(chart: LocalChart, dependency: Dependency) -> list[str]:
    """Return the paths of the files in a chart's `charts/` folder that already provide a dependency.

    If the dependency's version is pinned, archives of other versions are left out.
    """
    pinned = _pinned(dependency).removeprefix("v")
    return [
        name
        for name in _copies(chart, dependency)
        if not (pinned and (found := re.search(rf"-({_VERSION})\.tgz$", name)) and name.count("/") == 1)
        or found[1].removeprefix("v") == pinned
    ]


def _is_missing(chart: LocalChart, dependency: Dependency) -> bool:
    is_remote = dependency.repository and not dependency.repository.startswith("file://")
    return bool(is_remote) and not _usable_copies(chart, dependency)


def _pinned(dependency: Dependency) -> str:
    return dependency.version if re.fullmatch(_VERSION, dependency.version) else dependency.locked


def _constraint(dependency: Dependency) -> str:
    """Return the version constraint for a chart dependency, narrowed to the version in Chart.lock.

    The declared range is kept too, so that helm reports a locked version outside of that range.
    """
    if dependency.source or _pinned(dependency) in ("", dependency.version):
        return dependency.version or "*"
    return " || ".join(f"{one.strip() or '*'}, {dependency.locked}" for one in dependency.version.split("||"))


def _resolve(
    chart: LocalChart, dependencies: Sequence[Dependency], sources: StepSources, flags: Sequence[str]
) -> Mapping[str, bytes]:
    """Run `helm dependency update` on a generated parent chart, and return the downloaded archives.

    A local dependency is replaced by an empty chart of the same version, so that helm only checks its
    version.
    """

    def metadata(name: str, version: str, **more: object) -> bytes:
        return json.dumps({"apiVersion": "v2", "name": name, "version": version, **more}).encode()

    files, entries = {}, []
    for index, one in enumerate(dependencies):
        if one.source:
            files[f"{index}/Chart.yaml"] = metadata(one.source.name, one.source.version)
        repository = f"file://{index}" if one.source else one.repository
        entries.append(
            {"name": one.name, "alias": f"d{index}", "version": _constraint(one), "repository": repository}
        )
    files["Chart.yaml"] = metadata("parent", "1.0.0", dependencies=entries)
    remote = [one for one in dependencies if not one.source]
    result, archives = sources.lab.tools.generate(
        ["helm", "dependency", "update", *(flags if remote else ["--skip-refresh"])],
        files,
        "charts/*.tgz",
        keep=all(map(_pinned, remote)),
        cancel=sources.cancel,
    )
    if result.exit_code:
        raise OperationFailed(
            "FG0766",
            f"{sources.name}: cannot build the dependencies of chart {chart.name}",
            why=f"helm exited with code {result.exit_code}",
            hint="check Chart.yaml; `helm dependency update` renews an outdated Chart.lock",
            detail=result.lines,
        )
    return archives
