"""Explain a step's failure when it needs a kind or a kubectl verb that the embedded runtime lacks.

Remote charts and URLs are not checked, so that planning a new lab needs no network.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from forge.errors import ForgeError
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import StepResource
from forge.stack.expand import expand_resource
from forge.threads import IMPORT_LOCK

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
"""The built-in API groups with a dot in their name, in which the embedded runtime may lack a kind.

Other groups under k8s.io, such as the Gateway API's, may come from CRDs.
"""


def embedded_limit(resource: StepResource, lab: LabAdapters, cancel: Cancel) -> str:
    """Return advice if a step needs something that the embedded runtime lacks, and otherwise ""."""
    missing: set[str] = set()
    with suppress(ForgeError):  # the step reports its own errors
        for rendered in expand_resource(resource):
            missing.update(rendered.step.missing_on_embedded(rendered.sources(resource, lab, cancel)))
    names = ", ".join(sorted(missing))
    return names and f"the embedded runtime has no {names}: use KIND, with --runtime docker"


def unserved_kinds(objects: Iterable[Object]) -> set[str]:
    with IMPORT_LOCK:
        from forge.embedded.api.resources import BUILTIN  # other runtimes never load the embedded API

    used = {ObjectRef.of(found).identity[:2] for found in objects}
    served = {resource.kind for resource in BUILTIN}
    return {kind for group, kind in used if "." not in group or group in _BUILT_IN_GROUPS} - served
