"""Stop a step before it writes an object whose CEL rules this machine's embedded clusters cannot check."""

import json
from collections.abc import Iterable

from forge.errors import OperationFailed
from forge.plan.objects import Object, ObjectRef
from forge.stack.embedded_limits import has_cel_engine
from forge.stack.readiness.custom_resources import is_custom
from forge.stack.task import StepTask

_DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"


def require_checked_rules(task: StepTask) -> None:
    """Raise OperationFailed FG0885 if the step writes an object with rules that no engine can check."""
    if not task.resource.embedded or task.resource.allows_unchecked_rules or has_cel_engine():
        return
    step = task.step
    # A copy is a Secret or a ConfigMap, and its source may not exist yet.
    manifests = [] if step.copied_from() else [one.object for one in step.documents(task.sources)]
    if release := step.helm_release():
        chart = step.render_chart(task.view.namespaces.release(release), task.sources)
        manifests += [*chart.objects, *chart.crds]
    written = [*map(ObjectRef.of, manifests), *step.patched_objects(task.view)]
    custom = [ref for ref in written if is_custom(ref.api_version)]
    if not custom:
        return
    with_rules = _kinds_with_rules([*task.kube.find(_DEFINITIONS, None), *manifests])
    for ref in custom:
        if ref.identity[:2] in with_rules:
            raise OperationFailed(
                "FG0885",
                f"{task.name}: {ref} would not be validated",
                why="its CRD has CEL rules, and no CEL engine has a build for this Python and platform",
                hint=f"use --runtime docker, or set `allowUncheckedRules: true` on cluster {task.cluster}",
                changed=False,
            )


def _kinds_with_rules(objects: Iterable[Object]) -> set[tuple[str, str]]:
    kinds = set()
    for one in objects:
        if one["kind"] == "CustomResourceDefinition" and '"x-kubernetes-validations": [{' in json.dumps(
            one["spec"], default=str
        ):
            kinds.add((one["spec"]["group"], one["spec"]["names"]["kind"]))
    return kinds
