"""Add restarts and waits to a plan's actions, so that the one scheduler runs them all.

Such an action is a *task*. Its key has the task as its kind, and the resource that it belongs to as its name.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from forge.plan.step_traits import has_passed, only_waits, uses_programs, waits_for_workloads
from forge.plan.values import Action, Change, Condition, Desired, Key, Need, Observed, Verb


class Task(StrEnum):
    """A reload, restart or wait that a run schedules beside the plan's actions."""

    RELOAD = "reload"  # copy a live update into the programs that reload it, before the image has it
    REPAIR = "repair"  # restart a step's broken workloads, for which the step would wait in vain
    AWAIT_REPAIR = "await-repair"
    AWAIT_ROLLOUTS = "await-rollouts"  # those of earlier steps, before a step that may use their programs
    RESTART = "restart"  # restart the workloads that an action has outdated
    AWAIT_STEP = "await-step"  # the rollouts of a step that promises available workloads
    AWAIT_LAB = "await-lab"

    @property
    def is_wait(self) -> bool:
        return self.startswith("await")


_TASKS = {task.value: task for task in Task}
_LAB = Key("environment", "lab")


def task_of(key: Key) -> Task | None:
    return _TASKS.get(key.kind)


def subject_of(key: Key) -> Key:
    """Return the key of the resource that a restart or wait task belongs to, given the task's key."""
    return Key.parse(key.name)


def schedule(
    actions: Sequence[Action],
    desired: Mapping[Key, Desired],
    observed: Mapping[Key, Observed],
    reloaded_images: Sequence[Key] = (),
) -> tuple[Action, ...]:
    """Return a plan's actions with restart and wait tasks inserted, in dependency order.

    The last task waits for the whole lab to be ready.
    """
    scheduled = []
    last_task: dict[Key, Need] = {}
    everything = []
    for action in actions:
        key = action.change.key
        needs = (*action.after, *(last_task[need.key] for need in action.after if need.key in last_task))
        is_applied = action.change.verb is not Verb.REMOVE and key in desired
        before = _tasks_before(action.change, desired[key], observed.get(key)) if is_applied else []
        if key in reloaded_images:
            before.append(Task.RELOAD)
        for task in before:
            scheduled.append(_task(task, key, needs))
            needs = (*needs, Need(scheduled[-1].change.key))
        scheduled.append(Action(action.change, needs))
        for task in _tasks_after(desired[key]) if is_applied else _tasks_after_removal(key):
            scheduled.append(_task(task, key, (Need(scheduled[-1].change.key),)))
            last_task[key] = Need(scheduled[-1].change.key)
        condition = Condition.HEALTHY if is_applied and desired[key].gated else Condition.STARTED
        everything.append(last_task.get(key, Need(key, condition)))
    return (*scheduled, _task(Task.AWAIT_LAB, _LAB, tuple(everything)))


def _tasks_before(change: Change, desired: Desired, live: Observed | None) -> list[Task]:
    tasks = [Task.AWAIT_ROLLOUTS] if uses_programs(desired) else []
    if waits_for_workloads(desired) and change.verb is Verb.UPDATE:
        tasks.append(Task.REPAIR)
        # The step has already completed as it is written, so running it again cannot fix its broken
        # workloads. Their restart must take effect first.
        if has_passed(desired, live):
            tasks.append(Task.AWAIT_REPAIR)
    return tasks


def _tasks_after(desired: Desired) -> list[Task]:
    if desired.key.cluster is None or only_waits(desired):
        return []
    return [Task.RESTART, Task.AWAIT_STEP] if waits_for_workloads(desired) else [Task.RESTART]


def _tasks_after_removal(key: Key) -> list[Task]:
    return [Task.RESTART] if key.kind == "step" else []


def _task(task: Task, subject: Key, needs: tuple[Need, ...]) -> Action:
    verb = Verb.WAIT if task.is_wait else Verb.UPDATE
    return Action(Change(verb, Key.of(task.value, str(subject))), needs)
