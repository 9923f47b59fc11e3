"""Name the embedded runtime as the cause when a step needs a kind or kubectl verb that it lacks.

Remote charts and URLs are not checked, so that planning a new lab needs no network.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import PurePosixPath

from forge.errors import ForgeError
from forge.kinds.steps.documents import step_documents
from forge.kinds.steps.helm_chart import render_chart
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import StepResource
from forge.spec.steps import ExecStep, HelmStep, UrlStep
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.namespaces import DefaultNamespaces

_MISSING_VERBS = frozenset({"attach", "cp", "debug", "drain", "exec", "port-forward", "top"})
_BUILT_IN_GROUPS = frozenset(
    f"{name}.k8s.io"
    for name in (
        "admissionregistration",
        "apiregistration",
        "certificates",
        "flowcontrol.apiserver",
        "networking",
        "node",
        "resource",
        "scheduling",
        "storage",
    )
)
"""Besides groups without a dot. Others under k8s.io, such as the Gateway API, come from CRDs."""


def embedded_limit(resource: StepResource, lab: LabAdapters, cancel: Cancel) -> str:
    """Return advice for a step on an embedded cluster, or nothing if it needs only what is served."""
    missing: set[str] = set()
    with suppress(ForgeError):  # the step reports its own errors
        for rendered in expand_step(resource.step, lambda: resource.scope):
            missing.update(_missing(rendered, resource, lab, cancel))
    names = ", ".join(sorted(missing))
    return names and f"the embedded runtime has no {names}: use KIND, with --runtime docker"


def _missing(
    rendered: RenderedStep, resource: StepResource, lab: LabAdapters, cancel: Cancel
) -> Iterator[str]:
    step, files = rendered.step, lab.files.within(resource.root)
    if isinstance(step, ExecStep):
        if PurePosixPath(step.command[0]).name == "kubectl":
            yield from [f"`kubectl {word}`" for word in step.command if word in _MISSING_VERBS][:1]
    elif isinstance(step, HelmStep) and not step.repo and files.exists(step.chart):
        yield from _unserved(render_chart(step, DefaultNamespaces().release(step), resource, lab, cancel))
    elif not isinstance(step, UrlStep):
        documents = step_documents(rendered, lab, files, cancel, rendered.name)
        yield from _unserved([document.object for document in documents])


def _unserved(objects: list[Object]) -> set[str]:
    from forge.embedded.api.resources import BUILTIN  # other runtimes never load the embedded API

    used = {ObjectRef.of(found).identity[:2] for found in objects}
    served = {resource.kind for resource in BUILTIN}
    return {kind for group, kind in used if "." not in group or group in _BUILT_IN_GROUPS} - served
