"""Steps that apply manifests: of the lab's own files, rendered ones, built ones, downloaded ones."""

from __future__ import annotations

from forge.errors import OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import ObjectRef
from forge.spec.steps import DeleteStep, KustomizeStep, ManifestStep, TemplateManifestStep, UrlStep
from forge.stack.directories import list_manifests
from forge.stack.fingerprint import render_file
from forge.stack.manifests import ManifestDocument, read


def manifest(work: StepTask, step: ManifestStep) -> StepResult:
    return work.apply(_documents(work, step.path))


def _documents(work: StepTask, path: str) -> tuple[ManifestDocument, ...]:
    return read((name, work.files.read(name)) for name in list_manifests(path, work.files))


def template_manifest(work: StepTask, step: TemplateManifestStep) -> StepResult:
    text = render_file(step.path, work.leaf.scope, work.files)
    return work.apply(read([(step.path, text.encode())]))


def kustomize(work: StepTask, step: KustomizeStep) -> StepResult:
    """Built by `kubectl kustomize`, applied by Forge."""
    data = build_manifest(step, work.site, work.files, work.until, work.name)
    return work.apply(read([(f"{step.path} (built)", data)]))


def url(work: StepTask, step: UrlStep) -> StepResult:
    work.site.progress(f"downloading {step.url}")
    return work.apply(read([(step.url, build_manifest(step, work.site, work.files, work.until, work.name))]))


def build_manifest(
    step: UrlStep | KustomizeStep, site: ApplyContext, files: Files, cancel: Cancel, name: str
) -> bytes:
    """The manifest of a step that does not have it as a file. name: of the step, for errors."""
    if isinstance(step, UrlStep):
        return site.tools.download(step.url, step.sha256, cancel=cancel)
    argv = ("kubectl", "kustomize", str(files.path(step.path)))
    ran = site.tools.run(argv, progress=lambda _: None, cancel=cancel)
    if ran.exit_code:
        raise command_failed(name, "kubectl kustomize", ran.exit_code, ran.lines)
    return ran.output


def delete(work: StepTask, step: DeleteStep) -> StepResult:
    """What is gone already is a success; so is a kind that is."""
    if step.path is not None:
        refs = tuple(_ref(d, step.namespace) for d in _documents(work, step.path))
    else:
        found = work.kube.find(step.resource or "", step.namespace)
        refs = tuple(_live_ref(one) for one in found)
    gone = work.kube.delete(refs, cancel=work.until)
    work.site.progress(f"deleted {len(gone)} of {len(refs)} objects" if refs else "it was gone already")
    return StepResult()


def _ref(document: ManifestDocument, namespace: str | None) -> ObjectRef:
    thing = document.object
    meta = thing["metadata"]
    where = str(meta.get("namespace") or namespace or "")
    return ObjectRef(str(thing["apiVersion"]), str(thing["kind"]), where, str(meta["name"]))


def _live_ref(thing: dict[str, object]) -> ObjectRef:
    meta = thing["metadata"]
    assert isinstance(meta, dict)  # noqa: S101 - the API gives no object without it
    return ObjectRef(
        str(thing["apiVersion"]),
        str(thing["kind"]),
        str(meta.get("namespace", "")),
        str(meta["name"]),
        str(meta["uid"]),
    )


def command_failed(name: str, command: str, code: int, lines: tuple[str, ...]) -> OperationFailed:
    """A command that the step *name* ran did not do what it was to do."""
    return OperationFailed(
        "FG0740",
        f"{name}: {command} failed",
        why=f"it ended with exit code {code}",
        hint="what it said last stands above; nothing of it is undone",
        changed=None,
        detail=lines[-20:],
    )
