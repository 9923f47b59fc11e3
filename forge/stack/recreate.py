"""Delete a step's objects for `up --replace`, and recognize errors about immutable fields."""

import re
from typing import TYPE_CHECKING

from forge import delete
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.objects import ObjectRef

if TYPE_CHECKING:
    from forge.stack.task import StepTask


_NEVER_RECREATED = ("Namespace", "CustomResourceDefinition", "PersistentVolumeClaim", "PersistentVolume")
"""The kinds that `--replace` never deletes, because that would destroy more than the step can restore."""
_IMMUTABLE = re.compile(r"is immutable|may not change|cannot change roleRef|updates to statefulset spec")


def is_recreatable(ref: ObjectRef) -> bool:
    return ref.kind not in _NEVER_RECREATED


def delete_for_recreation(task: StepTask, ref: ObjectRef) -> bool:
    """Delete one of the lab's objects for `up --replace`, and return True if it was deleted.

    Nothing is deleted unless the step is being replaced. Namespaces, CRDs, volumes and claims always stay.
    """
    if not task.recreate:
        return False
    if not is_recreatable(ref):
        task.context.progress(WarningNote(f"keeping {ref}: to recreate it, delete it yourself"))
        return False
    task.context.progress(f"recreating {ref}")
    delete.known_objects([ref], task.cluster, task.context, task.deadline)
    return True


def is_immutable_error(error: ForgeError) -> bool:
    return any(map(_IMMUTABLE.search, (error.why, *error.detail)))
