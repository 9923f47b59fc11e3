"""Fingerprint a step from its rendered fields and every file that it reads.

Retries, timeouts and intervals are excluded because they do not affect the result. A generated secret
contributes only its hash, which is hashed again.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from forge.plan.fingerprint import LENGTH
from forge.plan.interfaces.files import Files
from forge.plan.resources import StepResource
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.template import Scope, TemplateFailed

_UNHASHED_FIELDS = {"retries", "timeout", "interval", "when", "await_ready", "follow"}


def fingerprint(resource: StepResource, files: Files, *, released: bool = False) -> str:
    """Hash the rendered step and its input files. With *released*, hash as Forge 0.1 and 0.2 did.

    Raises ForgeError if an input cannot be rendered or read.
    """
    scope = _mask_own_captures(resource)
    try:
        done: Any = [
            _content(rendered, files, released=released)
            for rendered in expand_step(resource.step, lambda: scope)
        ]
    except TemplateFailed:
        if not resource.writes:
            raise
        # A placeholder for the step's own capture is invalid in this field, so hash the unrendered step.
        done = resource.step.model_dump(mode="json", by_alias=True)
    text = json.dumps([resource.step.type, done], sort_keys=True, separators=(",", ":"), default=str)
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:LENGTH]


def _mask_own_captures(resource: StepResource) -> Scope:
    """Return the step's template variables, with placeholders for the values that it captures itself.

    Those values are the step's outputs, so a change in them must not change its fingerprint and run it again.
    """
    if not resource.writes:
        return resource.scope
    captures = resource.scope.get("captures")
    all_ = dict(captures) if isinstance(captures, Mapping) else {}
    all_[resource.cluster] = {
        **all_.get(resource.cluster, {}),
        **{key: f"<{key}>" for key in resource.writes},
    }
    return {**resource.scope, "captures": all_}


def _content(rendered: RenderedStep, files: Files, *, released: bool) -> dict[str, Any]:
    step = rendered.step
    written = step.model_dump(mode="json", by_alias=True, exclude=_UNHASHED_FIELDS)
    readers = (one.released_hashes if released else one.hashes for one in step.inputs())
    hashes = {name: value for read in readers for name, value in read(rendered.scope, files)}
    return {**written, "": hashes}
