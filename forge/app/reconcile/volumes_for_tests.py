"""Give a lab that tests start empty volumes of its own, so that they never run on data that `down` kept.

Only a volume to which forge.yaml itself gives `keep: true` is shared. The others have their usual names, and
the lab is an ordinary one, unless kept data has those names. Then they get a suffix, and any `down` deletes
them.
"""

from collections.abc import Callable
from dataclasses import replace

from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import plan_context
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import Interrupted
from forge.notes import WarningNote
from forge.plan.interfaces.progress import Cancel
from forge.plan.services.volumes import has_test_suffix, is_named_volume, volume_location
from forge.plan.values import Key, Phase
from forge.spec.lifetime import Lifetime
from forge.state import kept_data
from forge.state.model import State
from forge.state.tested import is_being_cleaned_up, is_used_by_tests, was_started_by_tests

OPENS_DATA = ("secret", "authority")
"""The resource kinds that stay with a kept volume, since a database there may need its generated password."""


def await_cleanup(lab: LocatedLab, note: Callable[[str], None], cancel: Cancel) -> None:
    """Wait for the cleanup after killed tests, which would undo this run. It needs the lab's lock."""
    if is_being_cleaned_up(lab.state_dir):
        note("waiting for the cleanup after tests that were killed")
    while is_being_cleaned_up(lab.state_dir):
        if cancel.wait(0.1):
            raise Interrupted("FG0406", "the wait for the cleanup was stopped", signal_number=2)


def marked(
    lab: LocatedLab, state: State, note: Callable[[str], None], *, is_test: bool, is_up: bool
) -> State:
    """Return the state with its `test_suffix` set for this command.

    *is_test* says that a test runs the command. The user's own `up` or `up SERVICE` of a lab that tests have
    left running puts it on the data that `down` kept.
    """
    if state.test_suffix is None:
        is_new = not (state.generation or state.runtime)
        if is_new and (is_test or was_started_by_tests(lab.state_dir)):
            return replace(state, test_suffix=f"test-{state.owner.environment_id[:8]}")
        return state
    if is_test or not is_up:
        return state
    if was_started_by_tests(lab.state_dir):
        note(WarningNote("running tests have started this lab, and will remove it with its volumes"))
    if is_used_by_tests(lab.state_dir):
        return state
    if own := volumes_of_tests(state):
        note(f"the lab leaves the volumes that tests made, for the data that `down` kept: {', '.join(own)}")
        state = _on_kept_data(lab, state)
    return replace(state, test_suffix=None, older_than_tests=())


def made_by_tests(state: State) -> list[str]:
    """Return the named volumes that started empty because tests have started the lab."""
    if state.test_suffix is None:
        return []
    return sorted(
        key.name for key in state.resources if is_named_volume(key) and key not in state.older_than_tests
    )


def volumes_of_tests(state: State) -> list[str]:
    """Return the named volumes that stand in for kept data, and that any `down` deletes."""
    named = [record for key, record in state.resources.items() if is_named_volume(key)]
    return sorted(record.key.name for record in named if has_test_suffix(record.name, state.test_suffix))


def _on_kept_data(lab: LocatedLab, state: State) -> State:
    """Return the state of a lab of tests, changed so that the plan mounts the volumes with the usual names.

    The tests' own volumes get keys like those of an image's volumes, so that they stay until `down`. Jobs
    run again on the other data, as they do after `down`.
    """
    spec = lab.load().environment.spec
    jobs = {one.name for one in spec.services if one.auto_start and spec.lifetimes[one.name] is Lifetime.JOB}
    records = {}
    for key, record in state.resources.items():
        if is_named_volume(key) and has_test_suffix(record.name, state.test_suffix):
            aside = Key(key.kind, f"{state.test_suffix}/{key.name}")
            records[aside] = replace(record, key=aside)
        elif key.kind == "service" and (key.name in jobs or record.left_as is Phase.COMPLETED):
            records[key] = replace(record, resume=True)
        else:
            records[key] = record
    return replace(state, resources=records)


def with_usual_names(prepared: PreparedPlan, plan_again: Callable[[State], PreparedPlan]) -> PreparedPlan:
    """Plan a new test lab again with its volumes' usual names, if no kept data has them."""
    state, lab, desired = prepared.state, prepared.lab, prepared.desired_state
    if state is None or not state.test_suffix or state.generation:
        return prepared
    shared = desired.loaded.protected_volumes
    # The record also has the volumes of Compose profiles that a test may yet start.
    record = kept_data.of_lab(lab.state_dir, lab.root, desired.environment, desired.runtime)
    if any(volume.name not in shared for volume in record.volumes.values()):
        return prepared
    usual = replace(state, test_suffix="")
    volumes = [volume for volume in desired.spec.spec.volumes if volume.name not in shared]
    if not volumes:
        return replace(prepared, state=usual)
    adapters = prepared.factories.adapters(desired.runtime)
    context = plan_context(
        lab, desired.loaded, desired.spec, desired.runtime, desired.allocation, usual, adapters
    )
    names = {Key("volume", one.name): volume_location(one, desired.environment, context) for one in volumes}
    if names.keys() & prepared.host.observe(state.owner, names).keys():
        return prepared
    return plan_again(usual)


def with_older_data(prepared: PreparedPlan) -> PreparedPlan:
    """Note in a test lab's state which volumes and keys its plan finds, so that the cleanup spares them."""
    state = prepared.state
    if state is None or state.test_suffix is None:
        return prepared
    older = set(state.older_than_tests)
    for key in prepared.observed.keys() - state.resources.keys():
        if key.kind in OPENS_DATA or is_named_volume(key):
            older.add(key)
    return replace(prepared, state=replace(state, older_than_tests=tuple(sorted(older))))
