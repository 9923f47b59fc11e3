"""Check the manifests and chart paths that steps refer to, before any cluster is created."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from forge.errors import OperationFailed
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.files import Files, FileTooLarge
from forge.plan.values import Key
from forge.spec.model import Environment
from forge.spec.stacks import ForEachStep, Step
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.manifests import check_syntax, read
from forge.stack.order.flatten import flatten
from forge.stack.template import Scope, TemplateFailed, scope


def lint_steps(spec: Environment, files: Files, among: Collection[Key] | None = None) -> Iterator[str]:
    """Check the local files of the steps in *among*, or of all steps, and yield warnings.

    An invalid manifest, values file or patch raises OperationFailed FG0732, FG0734 or FG0748. It is only a
    warning if an earlier step could still rewrite it. Files that are missing or need runtime values are
    checked when their step runs.
    """
    files, clusters = files.within(spec.spec.root), {cluster.name: cluster for cluster in spec.spec.clusters}
    rewritable = False
    for key, resource in flatten(spec):
        if among is not None and key not in among:
            continue
        rewritable |= isinstance(resource.step, ForEachStep) or resource.step.may_write_manifests()
        for rendered in _expand(
            resource.step, scope(spec, RuntimeFacts(), clusters[resource.cluster], resource.stack)
        ):
            yield from rendered.step.warnings(files)
            try:
                read(_manifest_files(rendered, files))
                for name, data in _yaml_files(rendered, files):
                    check_syntax(name, data)
            except OperationFailed as error:
                if not rewritable:
                    raise
                yield f"{error.place or key}: {error.what}: {error.why}"


def _expand(step: Step, values: Scope) -> Iterator[RenderedStep]:
    with suppress(TemplateFailed):
        yield from expand_step(step, lambda: values)


def _manifest_files(rendered: RenderedStep, files: Files) -> list[tuple[str, bytes]]:
    try:
        return list(rendered.step.local_manifests(rendered.scope, files))
    except FileTooLarge:
        raise
    except OperationFailed:
        return []


def _yaml_files(rendered: RenderedStep, files: Files) -> Iterator[tuple[str, bytes]]:
    for path in rendered.step.yaml_files():
        with suppress(OperationFailed):
            yield path, files.read(path)
