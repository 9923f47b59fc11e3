"""Fingerprint a step from its rendered fields and every file that it reads.

Retries, timeouts and intervals are excluded because they do not affect the result. A generated secret
contributes only its hash, which is hashed again.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any

from forge.plan.fingerprint import LENGTH
from forge.plan.interfaces.files import ANY_ROOT, Files
from forge.plan.resources import StepResource
from forge.spec.steps import (
    ConfigMapStep,
    DeleteStep,
    ExecStep,
    HelmStep,
    HttpWaitStep,
    KustomizeStep,
    ManifestStep,
    MetallbAutoPoolStep,
    SecretStep,
    TemplateFileStep,
    TemplateManifestStep,
)
from forge.stack.directories import list_files, list_manifests
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.kustomize import kustomization_files
from forge.stack.template import MAX_FILE_BYTES, Scope, TemplateFailed, render

_UNHASHED_FIELDS = {"retries", "timeout", "interval", "when"}


def fingerprint(resource: StepResource, files: Files) -> str:
    """Hash the rendered step. Raises ForgeError if an input cannot be rendered or read."""
    scope = _mask_own_captures(resource)
    try:
        done: Any = [_content(rendered, files) for rendered in expand_step(resource.step, lambda: scope)]
    except TemplateFailed:
        if not resource.writes:
            raise
        # A placeholder for the step's own capture is invalid in this field, so hash the unrendered step.
        done = resource.step.model_dump(mode="json", by_alias=True)
    text = json.dumps([resource.step.type, done], sort_keys=True, separators=(",", ":"), default=str)
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:LENGTH]


def _mask_own_captures(resource: StepResource) -> Scope:
    """Replace the step's own captures with placeholders: they are outputs and must not trigger a rerun."""
    if not resource.writes:
        return resource.scope
    captures = resource.scope.get("captures")
    all_ = dict(captures) if isinstance(captures, Mapping) else {}
    all_[resource.cluster] = {
        **all_.get(resource.cluster, {}),
        **{key: f"<{key}>" for key in resource.writes},
    }
    return {**resource.scope, "captures": all_}


def _content(rendered: RenderedStep, files: Files) -> dict[str, Any]:
    step = rendered.step
    written = step.model_dump(mode="json", by_alias=True, exclude=_UNHASHED_FIELDS)
    return {**written, "": dict(_input_hashes(rendered, files))}


def _input_hashes(rendered: RenderedStep, files: Files) -> Iterator[tuple[str, str]]:
    """Yield (name, hash) for each file, secret or pool that the step reads."""
    match rendered.step:
        case ManifestStep():
            yield from ((name, _hash(files.read(name))) for name in list_manifests(rendered.step.path, files))
        case KustomizeStep():
            files.path(rendered.step.path)  # only the bases may lie outside spec.root
            wide = files.within(ANY_ROOT)
            yield from ((name, wide.digest(name)) for name in kustomization_files(rendered.step.path, wide))
        case TemplateManifestStep():
            yield rendered.step.path, _hash(render_file(rendered.step.path, rendered.scope, files).encode())
        case TemplateFileStep():
            yield (
                rendered.step.source,
                _hash(render_file(rendered.step.source, rendered.scope, files).encode()),
            )
        case ConfigMapStep() | SecretStep():
            yield from ((path, _hash(files.read(path))) for path in rendered.step.files.values())
            yield from _secrets(rendered)
        case DeleteStep() if rendered.step.path is not None:
            yield from ((name, _hash(files.read(name))) for name in list_manifests(rendered.step.path, files))
        case HttpWaitStep() if rendered.step.ca is not None:
            yield rendered.step.ca, _hash(files.read(rendered.step.ca))
        case HelmStep():
            yield from () if rendered.step.repo else _tree(rendered.step.chart, files)
            yield from ((path, files.digest(path)) for path in rendered.step.values_files)
        case ExecStep():
            for word in rendered.step.command:
                yield from _tree(word, files) if _is_file(word, files) else ()
        case MetallbAutoPoolStep():
            yield "pool", str(pool(rendered.scope))
        case _:
            return


def _secrets(rendered: RenderedStep) -> Iterator[tuple[str, str]]:
    for name in rendered.step.secrets.values() if isinstance(rendered.step, SecretStep) else ():
        yield f"secret {name}", render(f"{{{{ secrets.{name}.sha256 }}}}", rendered.scope)


def _tree(path: str, files: Files) -> Iterator[tuple[str, str]]:
    """Hash a local file or directory. Yields nothing for a remote reference."""
    if _is_inside(path, files):
        yield from ((name, _hash(files.read(name))) for name in list_files(path, files))


def _is_file(path: str, files: Files) -> bool:
    """Whether a command argument names a local file, whose content then counts as an input."""
    return _is_inside(path, files) and files.folder(path) is None


def _is_inside(path: str, files: Files) -> bool:
    if not path or path.startswith(("/", "-")) or "://" in path or len(path) > 255:
        return False
    return files.exists(path)


def render_file(path: str, scope: Scope, files: Files) -> str:
    """Render a template file. Raises TemplateFailed, or OperationFailed if it is unreadable."""
    data = files.read(path)
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise TemplateFailed("FG0130", f"the template {path!r} is not UTF-8 text") from None
    try:
        return render(text, scope, max_bytes=MAX_FILE_BYTES)
    except TemplateFailed as error:
        error.what = f"{error.what} (in {path})"
        raise


def pool(scope: Scope) -> str | None:
    """The cluster's load-balancer addresses as `first-last`; None where it has none."""
    network = scope.get("network")
    found = network.get("pool") if isinstance(network, Mapping) else None
    return None if found is None else str(found)


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
