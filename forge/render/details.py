"""The words for what an observer found about a resource."""

from typing import Final

from forge.plan.details import Detail, Mark
from forge.plan.readiness.lifetimes import IF_A_JOB, IF_ONCE
from forge.plan.readiness.states import Program, judge, service_state
from forge.plan.reports.status import is_down
from forge.plan.values import Desired, Observed, Phase, Recorded
from forge.spec.lifetime import Lifetime

PAUSED: Final = "paused"
UNREACHABLE: Final = "its API is unreachable"
EXITED: Final = (
    "exited with 0 after `up` left it running; in forge.yaml, give it `job: true` if its work is done, "
    "or `job: false` if it must keep running"
)
REPEAT_FAILED: Final = "succeeded earlier, and failed when it ran again"

_WORDS: Final = {
    Mark.NONE: "",
    Mark.REPORTED: "{0}",
    Mark.CREATION_UNFINISHED: "its creation did not finish",
    Mark.PAUSED: PAUSED,
    Mark.EXITED: EXITED,
    Mark.REPEAT_FAILED: REPEAT_FAILED,
    Mark.RESTARTING: "waiting to restart",
    Mark.NEVER_STARTED: "created but never started",
    Mark.OUT_OF_MEMORY: "killed, out of memory",
    Mark.NETWORK_GONE: "its network is gone",
    Mark.OTHER_STATUS: "container status is {0}",
    Mark.UNREACHABLE: UNREACHABLE + ": {0}",
    Mark.API_MOVED: "its API is at {0} now",
    Mark.NODES_DOWN: "node {0}",
    Mark.NODES_RESTARTED: "its nodes have just restarted",
    Mark.DAEMON_GONE: "its daemon is gone",
    Mark.DAEMON_STOPPED: "its daemon is stopped",
    Mark.KUBECONFIG_MISSING: "its kubeconfig is missing",
    Mark.OWNER_MARKER_MISSING: "its ConfigMap forge-owner is missing",
    Mark.FOREIGN: "it was not created by this environment",
    Mark.CONTEXT_CHANGED: "context {0!r} has changed",
    Mark.CONTEXT_REPOINTED: "context {0!r} now points to a different cluster",
    Mark.PENDING: "an earlier run left it unfinished",
    Mark.APPLY_UNFINISHED: "its last apply did not finish",
    Mark.RENEWAL_DUE: "it is due for renewal",
    Mark.MODIFIED: "it was modified outside Forge",
    Mark.OBJECTS_MODIFIED: "it was modified outside Forge: {0}",
    Mark.OVERLAPS: "overlaps with {0}",
    Mark.TAG_TAKEN: "its tag names an image that this lab did not build",
    Mark.PARENT_CHANGED: "an image that it is built from has changed",
    Mark.NOT_MOUNTED: "it is not mounted",
    Mark.SIZE_DIFFERS: "its size differs from forge.yaml",
}


def detail_text(detail: Detail) -> str:
    return _WORDS[detail.mark].format(*detail.values)


def why_down(live: Observed, desired: Desired | None, recorded: Recorded | None) -> str:
    """Say why a resource does not run although it should, or return ""."""
    if not is_down(live, desired, recorded):
        return ""
    detail = detail_text(live.detail)
    if live.phase is Phase.STOPPED:
        return detail if live.mark is Mark.UNREACHABLE else "stopped outside Forge"
    if live.mark is Mark.EXITED:
        return detail
    reason = judge(Program([service_state(live, detail)])).reason
    if live.mark is Mark.REPEAT_FAILED:
        return f"{reason} when it ran again; {IF_ONCE}"
    if live.exit_code == 0 and desired is not None and desired.lifetime is Lifetime.SERVER_OR_SETUP:
        return f"{reason}; {IF_A_JOB}"
    return reason
