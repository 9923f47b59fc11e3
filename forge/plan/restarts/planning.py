"""Plan the restart of a service or workload when an input that it reads only at start-up changes.

Such an input, for example a rebuilt image or a mounted file, does not change the resource's configuration
hash.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto

from forge.plan.causes import Causes, Reason, because
from forge.plan.values import Change, Key, Verb
from praxis_frozen import Frozen

_WRITES = (Verb.CREATE, Verb.UPDATE, Verb.REPLACE)


class RestartTrigger(Frozen):
    """One start-up input of a service or workload, such as its image, whose change restarts it.

    Attributes:
        key: The service, or the step that applied the workload.
        source: A description of the input, such as `image app:1`.
        changed: True if the input already differs from what the program started with.
        producers: The resources that write the input.
        workload: The workload's name, such as `Deployment shop/web`, or empty for a service.
        unready: Why a workload that an earlier run has changed is still not ready. If set, the trigger
            describes that problem instead of an input.
    """

    key: Key
    source: str
    changed: bool
    producers: tuple[Key, ...] = ()
    workload: str = ""
    unready: str = ""

    @property
    def drift(self) -> str:
        if self.unready:
            return f"{self.workload} is not ready: {self.unready}"
        return f"{self.source} changed after {self.workload or 'it'} started"


class JobRepeats(Enum):
    """For which changes a run repeats a finished job that its command does not name."""

    FOR_ANY_CHANGE = auto()  # of its settings or its image
    FOR_ITS_OWN_FILES = auto()  # not for an image that was rebuilt for other files
    NEVER = auto()


class RestartKind(Enum):
    """The ways to get changed files into a workload: a reload, a restart of its containers, or a rollout.

    They are ordered from the quickest to the one that always works.
    """

    RELOAD = auto()
    IN_PLACE = auto()
    ROLLOUT = auto()


def choose_restart(*, is_live_update: bool, can_reload: bool, has_copy: bool) -> RestartKind:
    """Choose how a workload gets its changed inputs: by a reload, an in-place restart or a rollout.

    Args:
        is_live_update: True if a live update of an image is the only change to the workload's inputs.
        has_copy: True if the changed files have been copied into every running container of the workload.
    """
    if not is_live_update:
        return RestartKind.ROLLOUT
    if has_copy:
        return RestartKind.RELOAD
    # A pod that reloads must keep the image's name, so that a restarted container gets later edits.
    return RestartKind.ROLLOUT if can_reload else RestartKind.IN_PLACE


def with_restarts(changes: Mapping[Key, Change], triggers: Iterable[RestartTrigger]) -> dict[Key, Change]:
    """Return the changes, with an update or replacement for each resource whose start-up input changes.

    That covers inputs that have already changed, and those that the run may change.
    """
    result = dict(changes)
    for trigger in triggers:
        change = result.get(trigger.key)
        if change is None or change.verb not in (Verb.KEEP, Verb.WAIT, Verb.START):
            continue
        if _is_rewritten(trigger, changes) or (trigger.changed and trigger.workload):
            result[trigger.key] = Change(Verb.UPDATE, trigger.key)
        elif trigger.changed:
            result[trigger.key] = Change(
                Verb.REPLACE, trigger.key, because(Reason.STARTED_BEFORE_CHANGE, trigger.source)
            )
    return result


def with_causes(changes: Mapping[Key, Change], triggers: Sequence[RestartTrigger]) -> dict[Key, Change]:
    """Return the changes, with the cause of each UPDATE extended by the restarts that it triggers.

    An example is "restarts Deployment shop/web because image app:1 changed".
    """
    result = dict(changes)
    for trigger in triggers:
        change = result.get(trigger.key)
        if change is not None and change.verb is Verb.UPDATE:
            result[trigger.key] = change.also(_causes(trigger, changes))
    return result


def _causes(trigger: RestartTrigger, changes: Mapping[Key, Change]) -> Causes:
    if trigger.unready:
        return because(Reason.WORKLOAD_UNREADY, trigger.workload, trigger.unready)
    if _is_rewritten(trigger, changes):
        reason = Reason.RESTARTS_IF_CHANGED if trigger.workload else Reason.REPLACED_IF_CHANGED
    elif trigger.changed:
        reason = Reason.RESTARTS_FOR_CHANGE if trigger.workload else Reason.REPLACED_FOR_CHANGE
    else:
        return ()
    return because(reason, trigger.source, trigger.workload)


def _is_rewritten(trigger: RestartTrigger, changes: Mapping[Key, Change]) -> bool:
    return any(key in changes and changes[key].verb in _WRITES for key in trigger.producers)
