"""Give a lab that tests start empty volumes of its own, so that they never run on data that `down` kept.

That concerns the named volumes without `keep: true`, and not those of a Compose file. They have their usual
names unless kept data is in the way. `down` deletes them either way.
"""

from collections.abc import Callable
from dataclasses import replace

from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import plan_context
from forge.app.reconcile.prepare import PreparedPlan
from forge.plan.services.volumes import is_named_volume, volume_location
from forge.plan.values import Key, Phase
from forge.state import kept_data
from forge.state.model import State
from forge.state.tested import is_used_by_tests, was_started_by_tests


def marked(lab: LocatedLab, state: State, *, is_test: bool, is_up: bool) -> State:
    """Return the state with its `test_suffix` set for this command.

    *is_test* says that a test runs the command. The user's own `up` or `up SERVICE` of a lab that tests have
    left running makes it an ordinary lab again, on the data that `down` kept.
    """
    if state.test_suffix is not None:
        is_users = is_up and not is_test and not is_used_by_tests(lab.state_dir)
        return _as_ordinary_lab(state) if is_users else state
    is_new = not (state.generation or state.runtime)
    if is_new and (is_test or was_started_by_tests(lab.state_dir)):
        return replace(state, test_suffix=f"test-{state.owner.environment_id[:8]}")
    return state


def _as_ordinary_lab(state: State) -> State:
    """Return the state of a lab of tests, changed so that the plan mounts the volumes with the usual names.

    The tests' own volumes get keys like those of an image's volumes, so that they stay until `down`. Jobs
    run again on the other data, as they do after `down`.
    """
    suffix = state.test_suffix
    records = {}
    for key, record in state.resources.items():
        if suffix and is_named_volume(key) and record.name.endswith(suffix):
            aside = Key(key.kind, f"{suffix}/{key.name}")
            records[aside] = replace(record, key=aside)
        else:
            records[key] = record
    if records.keys() != state.resources.keys():
        jobs = [record for record in records.values() if record.left_as is Phase.COMPLETED]
        records |= {job.key: replace(job, resume=True) for job in jobs}
    return replace(state, resources=records, test_suffix=None)


def with_usual_names(prepared: PreparedPlan, plan_again: Callable[[State], PreparedPlan]) -> PreparedPlan:
    """Plan a new test lab again with its volumes' usual names, if no kept data has them."""
    state, lab, desired = prepared.state, prepared.lab, prepared.desired_state
    if state is None or not state.test_suffix or state.generation:
        return prepared
    usual = replace(state, test_suffix="")
    volumes = [volume for volume in desired.spec.spec.volumes if not volume.keep]
    if kept_data.own(lab.state_dir):
        return prepared
    if not volumes:
        return replace(prepared, state=usual)
    adapters = prepared.factories.adapters(desired.runtime)
    context = plan_context(lab, desired.spec, desired.runtime, desired.allocation, usual, adapters)
    names = {Key("volume", one.name): volume_location(one, desired.environment, context) for one in volumes}
    if names.keys() & prepared.host.observe(state.owner, names).keys():
        return prepared
    return plan_again(usual)
