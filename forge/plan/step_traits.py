"""Predicates on a planned stack step, which decide the restarts and waits that are scheduled around it.

For a resource that is not a step, each returns False.
"""

from forge.plan.details import Mark
from forge.plan.resources import StepResource
from forge.plan.values import Desired, Observed, Phase
from forge.spec.stacks import StepType


def only_waits(desired: Desired) -> bool:
    leaves = _leaves(desired)
    return bool(leaves) and all(leaf.ONLY_WAITS for leaf in leaves)


def runs_a_command(desired: Desired) -> bool:
    return any(leaf.RUNS_COMMAND for leaf in _leaves(desired))


def deletes_objects(desired: Desired) -> bool:
    return any(leaf.DELETES for leaf in _leaves(desired))


def only_applies(desired: Desired) -> bool:
    """Return True if a step changes no Kubernetes object but those that it declares."""
    return not any(leaf.RUNS_COMMAND or leaf.PATCHES or leaf.DELETES for leaf in _leaves(desired))


def copies_an_object(desired: Desired) -> bool:
    return any(leaf.copied_from() for leaf in _leaves(desired))


def uses_programs(desired: Desired) -> bool:
    return any(leaf.USES_PROGRAMS for leaf in _leaves(desired))


def waits_for_workloads(desired: Desired) -> bool:
    return any(leaf.waits_for_workloads() for leaf in _leaves(desired))


def awaits_readiness(desired: Desired) -> bool:
    """Return True if this is a stack step whose workloads `up` waits for until they are ready."""
    resource = desired.resource
    if not isinstance(resource, StepResource):
        return False
    return all(step.await_ready for step in (resource.step, *_leaves(desired)))


def has_passed(desired: Desired, live: Observed | None) -> bool:
    """Return True if a stack step's last run completed, and its definition has not changed since.

    A step that is only marked to run again (PENDING) counts too.
    """
    if live is None or live.fingerprint != desired.fingerprint:
        return False
    return live.phase is Phase.PRESENT or live.mark is Mark.PENDING


def _leaves(desired: Desired) -> list[StepType]:
    return desired.resource.step.leaves() if isinstance(desired.resource, StepResource) else []
