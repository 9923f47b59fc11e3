"""Give a lab that tests start empty volumes of its own, so that they never run on data that `down` kept.

That concerns the named volumes without `keep: true`, and not those of a Compose file. They have their usual
names unless kept data is in the way. `down` deletes them either way.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import plan_context
from forge.app.reconcile.prepare import PreparedPlan
from forge.plan.services.volumes import volume_location
from forge.plan.values import Key
from forge.state import kept_data
from forge.state.model import State
from forge.state.tested import belongs_to_tests


def marked(lab: LocatedLab, state: State, *, is_test: bool, is_up: bool) -> State:
    """Return the state with its `test_suffix` set for this command.

    *is_test* says that a test runs the command, and *is_up* that it is the user's `up`. That `up` makes a lab
    which tests have left running the user's own, so that `down` keeps its volumes.
    """
    if state.test_suffix is None and (state.generation or state.runtime):
        return state
    is_test = is_test or belongs_to_tests(lab.state_dir)
    if state.test_suffix is None:
        return replace(state, test_suffix=f"test-{state.owner.environment_id[:8]}") if is_test else state
    if is_up and not is_test and not state.test_suffix:
        return replace(state, test_suffix=None)
    return state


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
