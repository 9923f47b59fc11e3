"""Judge the readiness of a service or workload from a single observation, without waiting.

`status`, `stack status` and the web page do this.
"""

from collections.abc import Iterable
from pathlib import Path

from forge.app.readiness.waits import configured_uptime_s
from forge.plan.readiness.states import Program, Verdict, judge
from forge.plan.values import Key
from forge.state.activity import Activity, ActivityLog
from forge.state.model import State
from praxis_frozen import Frozen


class Look(Frozen):
    """The times against which a single observation of a lab is judged.

    Attributes:
        at: The Unix time just before the observation, so that a slow answer does not count as uptime.
        crashes_since: The Unix time before which crashes do not count, since a fault may have caused them.
    """

    at: float
    crashes_since: float

    def judge(self, program: Program) -> Verdict:
        """Return the readiness verdict on one observed service or workload.

        The minimum uptime is required only if one of its containers has restarted before.
        """
        has_exited = any(container.restarts for container in program.containers)
        return judge(program, self.at, configured_uptime_s() if has_exited else 0.0, self.crashes_since)


def faults_ended_at(state: State) -> float:
    """Return the Unix time of the lab's last fault restore, or 0 if there has been none.

    Readiness checks ignore crashes before that time, because the fault may have caused them. Crashes during a
    fault that is still active do count.
    """
    return max(restores(state).values(), default=0.0)


def restores(state: State) -> dict[str, float]:
    """Return the Unix time at which each of the lab's faults was last restored, by its name."""
    return {entry.subject: entry.at for entry in _activity(state) if entry.type == "restore"}


def injections(state: State) -> dict[str, float]:
    """Map the name of each fault that has ended to the Unix time at which it was injected."""
    active: dict[str, float] = {}
    ended = {}
    for entry in _activity(state):
        if entry.type == "fault":
            active.setdefault(entry.subject, entry.at)
        elif entry.type == "restore":
            ended[entry.subject] = active.pop(entry.subject, 0.0)
    return ended


def acted_on_at(state: State, key: Key) -> float:
    """Return the Unix time at which a command last created, started or changed a resource, or 0."""
    actions = (entry for entry in _activity(state) if (entry.type, entry.subject) == ("action", str(key)))
    return max((entry.at for entry in actions), default=0.0)


def _activity(state: State) -> Iterable[Activity]:
    return ActivityLog(Path(state.home)).read() if state.home else ()
