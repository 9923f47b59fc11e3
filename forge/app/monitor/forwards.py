"""Read a lab's port forwards for the web page, and judge them as `status` does."""

from collections.abc import Mapping

from forge.app.status import probe_forwards
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.values import Desired, Key, Observed, Phase
from forge.render.details import why_down
from forge.state.model import State
from praxis_frozen import Frozen


class LiveForward(Frozen):
    """The health of one port forward.

    Attributes:
        problem: Why it does not work, or "" if it does. None if it runs, but has not been checked.
        address: Where it listens, if it runs.
        is_old: True if the problem is from an earlier check.
    """

    problem: str | None
    address: str = ""
    is_old: bool = False


def read_forwards(
    adapters: LabAdapters, state: State, checked: Mapping[Key, Desired], earlier: Mapping[Key, LiveForward]
) -> dict[Key, LiveForward]:
    """Return the health of each forward. One that is not in *checked* keeps its *earlier* health."""
    records = {key: record for key, record in state.resources.items() if key.kind == "forward"}
    if not records:
        return {}
    live = dict(adapters.forwards.observe())
    for key, record in state.resources.items():
        if key.kind == "cluster" and not record.stopped:
            live[key] = Observed(key, state.owner, record.fingerprint, Phase.RUNNING)
    probes = probe_forwards(adapters, checked, live)
    found = {}
    for key, record in records.items():
        if key not in live:
            found[key] = LiveForward("it was removed outside Forge")
            continue
        address = live[key].address or ""
        if key in probes:
            found[key] = LiveForward("" if probes[key].ok else probes[key].detail, address)
        elif why := why_down(live[key], checked.get(key), record):
            found[key] = LiveForward(why, address)
        elif key in earlier and earlier[key].problem is not None:
            found[key] = LiveForward(earlier[key].problem, address, is_old=True)
        else:
            found[key] = LiveForward(None, address)
    return found
