"""Read a lab's port forwards for the web page, and judge them as `status` does."""

from collections.abc import Mapping

from forge.app.status import probe_forwards
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.reports.status import why_down
from forge.plan.values import Desired, Key, Observed, Phase
from forge.state.model import State


def forward_problems(adapters: LabAdapters, state: State, desired: Mapping[Key, Desired]) -> dict[Key, str]:
    """Return why each of the lab's forwards does not work, or "" for one that does."""
    records = {key: record for key, record in state.resources.items() if key.kind == "forward"}
    if not records:
        return {}
    live = dict(adapters.forwards.observe())
    for key, record in state.resources.items():
        if key.kind == "cluster" and not record.stopped:
            live[key] = Observed(key, state.owner, record.fingerprint, Phase.RUNNING)
    probes = probe_forwards(adapters, desired, live)
    problems = {}
    for key, record in records.items():
        if key not in live:
            problems[key] = "it was removed outside Forge"
        elif key in probes:
            problems[key] = "" if probes[key].ok else probes[key].detail
        else:
            problems[key] = why_down(live[key], desired.get(key), record)
    return problems
