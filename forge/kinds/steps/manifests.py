"""The `manifest`, `template-manifest`, `kustomize`, `url` and `delete` steps."""

from __future__ import annotations

from dataclasses import replace

from forge.errors import OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import ObjectRef
from forge.plan.resources import StepResource
from forge.spec.steps import DeleteStep, KustomizeStep, ManifestStep, TemplateManifestStep, UrlStep
from forge.stack.directories import list_manifests
from forge.stack.fingerprint import render_file
from forge.stack.inventory import StepInventory, build_inventory
from forge.stack.manifests import ManifestDocument, read


def manifest(task: StepTask, step: ManifestStep) -> StepResult:
    return task.apply(_documents(task, step.path))


def _documents(task: StepTask, path: str) -> tuple[ManifestDocument, ...]:
    return read((name, task.files.read(name)) for name in list_manifests(path, task.files))


def template_manifest(task: StepTask, step: TemplateManifestStep) -> StepResult:
    text = render_file(step.path, task.rendered.scope, task.files)
    return task.apply(read([(step.path, text.encode())]))


def kustomize(task: StepTask, step: KustomizeStep) -> StepResult:
    """Build the kustomization with `kubectl kustomize` and apply the result."""
    data = build_manifest(step, task.context, task.files, task.deadline, task.name)
    return task.apply(read([(f"{step.path} (built)", data)]))


def url(task: StepTask, step: UrlStep) -> StepResult:
    task.context.progress(f"downloading {step.url}")
    return task.apply(
        read([(step.url, build_manifest(step, task.context, task.files, task.deadline, task.name))])
    )


def build_manifest(
    step: UrlStep | KustomizeStep, context: ApplyContext, files: Files, cancel: Cancel, name: str
) -> bytes:
    """Download or build the step's manifest. `name` identifies the step in errors."""
    if isinstance(step, UrlStep):
        return context.tools.download(step.url, step.sha256, cancel=cancel)
    argv = ("kubectl", "kustomize", str(files.path(step.path)))
    result = context.tools.run(argv, progress=lambda _: None, cancel=cancel)
    if result.exit_code:
        raise command_failed(name, "kubectl kustomize", result.exit_code, result.lines)
    return result.output


def other_steps_inventory(resource: StepResource, context: ApplyContext, files: Files) -> StepInventory:
    """List what the other steps of the cluster declare."""
    return build_inventory(
        resource.others(),
        files,
        lambda step: build_manifest(step, context, files, context.cancel, "another step"),
    )


def delete(task: StepTask, step: DeleteStep) -> StepResult:
    """Delete the named objects. Missing objects and kinds are not errors."""
    if step.path is not None:
        refs = tuple(ObjectRef.of(d.object, step.namespace or "") for d in _documents(task, step.path))
    else:
        found = task.kube.find(step.resource or "", step.namespace)
        refs = tuple(replace(ObjectRef.of(one), uid=one["metadata"]["uid"]) for one in found)
    gone = task.kube.delete(refs, cancel=task.deadline)
    task.context.progress(f"deleted {len(gone)} of {len(refs)} objects" if refs else "nothing to delete")
    return StepResult()


def command_failed(name: str, command: str, code: int, lines: tuple[str, ...]) -> OperationFailed:
    """Build the error for a command of step *name* that exited with a non-zero code."""
    return OperationFailed(
        "FG0740",
        f"{name}: {command} failed",
        why=f"it exited with code {code}",
        hint="see the command's output above; its changes were not rolled back",
        changed=None,
        detail=lines[-20:],
    )
