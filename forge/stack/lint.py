"""Check the manifests and chart paths that steps refer to, before any cluster is created."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator
from contextlib import suppress

from forge.errors import OperationFailed
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.values import Key
from forge.spec.model import Environment
from forge.spec.steps import HelmStep, ManifestStep, Step, TemplateManifestStep
from forge.stack.directories import list_manifests
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.fingerprint import render_file
from forge.stack.flatten import flatten
from forge.stack.manifests import read
from forge.stack.template import Scope, TemplateFailed, scope

_WRITERS = frozenset({"exec", "template-file", "for-each"})


def lint_steps(spec: Environment, files: Files, among: Collection[Key] | None = None) -> Iterator[str]:
    """Yield warnings for the given steps, or all. Raises OperationFailed FG0734 or FG0748.

    An invalid manifest is only a warning if an earlier step could still rewrite it. Files that are missing
    or need runtime values are checked when their step runs.
    """
    files, clusters = files.within(spec.spec.root), {cluster.name: cluster for cluster in spec.spec.clusters}
    rewritable = False
    for key, resource in flatten(spec):
        if among is not None and key not in among:
            continue
        rewritable |= resource.step.type in _WRITERS
        for rendered in _expand(
            resource.step, scope(spec, RuntimeFacts(), clusters[resource.cluster], resource.stack)
        ):
            if isinstance(rendered.step, HelmStep):
                yield from _misplaced_chart(rendered.step, files)
            try:
                read(_manifest_files(rendered, files))
            except OperationFailed as error:
                if not rewritable:
                    raise
                yield f"{error.place or key}: {error.what}: {error.why}"


def _expand(step: Step, values: Scope) -> Iterator[RenderedStep]:
    with suppress(TemplateFailed):
        yield from expand_step(step, lambda: values)


def _manifest_files(rendered: RenderedStep, files: Files) -> list[tuple[str, bytes]]:
    with suppress(OperationFailed):
        if isinstance(step := rendered.step, ManifestStep):
            return [(name, files.read(name)) for name in list_manifests(step.path, files)]
        if isinstance(step, TemplateManifestStep):
            return [(step.path, render_file(step.path, rendered.scope, files).encode())]
    return []


def _misplaced_chart(step: HelmStep, files: Files) -> Iterator[str]:
    """Warn about a chart path written relative to a parent directory, which helm would read as REPO/NAME."""
    candidates = (posixpath.join("../" * levels, step.chart) for levels in range(8))
    found = next((path for path in candidates if files.within(ANY_ROOT).exists(f"{path}/Chart.yaml")), None)
    if not step.repo and found not in (None, step.chart):
        yield f"chart {step.chart} is not next to forge.yaml; write `chart: {found}` and widen spec.root"
