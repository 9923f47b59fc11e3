"""The words for the causes of a planned change."""

from collections.abc import Collection
from typing import Final

from forge.plan.causes import Reason
from forge.plan.details import Mark
from forge.plan.values import Change
from forge.render import details

_WORDS: Final = {
    Reason.NOT_FOUND: "not found",
    Reason.LOST: "not found, though it was created earlier",
    Reason.BASE_RECREATED: "{0} is recreated",
    Reason.EDITED: "configuration differs",
    Reason.VALUES_UNKNOWN: "depends on values known only during `up`",
    Reason.REUSES_DATA: "reuses its data",
    Reason.CREATION_UNFINISHED: "its creation did not finish",
    Reason.REMOVAL_UNFINISHED: "its removal was interrupted",
    Reason.DRIFT: "{detail}",
    Reason.BASE_REPLACED: "{0} is replaced",
    Reason.DEPENDENCY_CHANGES: "depends on {0}",
    Reason.REPLACE_REQUESTED: "requested with --replace",
    Reason.REBUILD_REQUESTED: "requested with --rebuild",
    Reason.NEVER_BUILT: "not built by this lab yet",
    Reason.BUILD_UNFINISHED: "its last build did not finish",
    Reason.INPUTS_CHANGED: "{0}",
    Reason.STOPPED: "it is stopped",
    Reason.UNREACHABLE: details.UNREACHABLE,
    Reason.LAB_RESTARTS: "the lab is being restarted",
    Reason.FAILED: "it exited with {0}",
    Reason.KEEPS_EXITING: "it keeps exiting",
    Reason.NEVER_HEALTHY: "not seen healthy yet",
    Reason.RESTARTED: "restarted since its last health check",
    Reason.CLUSTER_STARTS: "{0} starts",
    Reason.ENDS_FAULT: "undoes {0}",
    Reason.STARTED_BEFORE_CHANGE: "{0} changed after it started",
    Reason.REPLACED_IF_CHANGED: "replaced if {0} changes",
    Reason.REPLACED_FOR_CHANGE: "replaced because {0} changed",
    Reason.RESTARTS_IF_CHANGED: "restarts {1} if {0} changes",
    Reason.RESTARTS_FOR_CHANGE: "restarts {1} because {0} changed",
    Reason.WORKLOAD_UNREADY: "{0} is not ready: {1}",
    Reason.RERUNS_HOOK: "upgrades, because a hook runs the image",
    Reason.UNDECLARED: "no longer in forge.yaml",
    Reason.DOWN: "down",
    Reason.RUNS_UNDO: "runs its undo command",
    Reason.MOVED: "has moved to another position",
    Reason.PRESENT: "present",
    Reason.RUNNING: "running",
    Reason.COMPLETED: "completed",
    Reason.EXITED: details.EXITED,
    Reason.REPEAT_FAILED: details.REPEAT_FAILED,
    Reason.NO_AUTO_START: "does not start by itself (autoStart: false)",
    Reason.ONLY_DOWN_DELETES: "only `down` deletes volumes",
    Reason.DATA_STAYS: "its data stays in {0}",
    Reason.DATA_SPARED: "its data stays in {0}, because {1}",
    Reason.OPENS_DATA: "the data in {0} may need it",
    Reason.OLDER_THAN_TEST: "it is older than this test",
    Reason.VOLUME_SWAPPED: "the data now at {0} is not copied, and stays in volume {1}",
    Reason.VOLUME_ABANDONED: (
        "under another name it starts without the data at {0}, which stays in volume {1} until `down`"
    ),
    Reason.LINK_SETTINGS: "{0}",
}


def cause_text(change: Change, without: Collection[Reason] = ()) -> str:
    """Return a change's causes as one line, except for the reasons in *without*."""
    shown = [cause for cause in change.causes if cause.reason not in without]
    return "; ".join(
        _WORDS[cause.reason].format(*cause.values, detail=details.detail_text(cause.detail))
        for cause in shown
    )


def unsettled_text(change: Change) -> str:
    """Return the warning about a step that is planned again right after `up`."""
    text = f"{change.key} does not stay as `up` left it, so `status` will fail: {cause_text(change)}"
    if any(cause.detail.mark is Mark.OBJECTS_MODIFIED for cause in change.causes):
        text += "; if a controller manages a field, list it under the step's `ignoreDifferences`"
    return text
