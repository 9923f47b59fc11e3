"""A workload is not awaited between its manifest and the command that makes it work."""

import pytest

from forge.plan.objects import CommandEdit, ObjectRef
from forge.plan.values import Key, Recorded, RecordPhase
from forge.stack.command_edits import awaiting_edits

EDIT = CommandEdit("step/dev/app/01-manifest", ObjectRef("apps/v1", "Deployment", "shop", "web", "web"))
OLD, NEW = Key("step", "dev/app/02-exec"), Key("step", "dev/app/03-exec")


def ran(key, at, *edits):
    return Recorded(key, RecordPhase.CREATED, at=at, edits=edits)


@pytest.mark.parametrize(
    ("now", "steps", "is_pending"),
    [
        pytest.param([ran(OLD, 1, EDIT)], [OLD], True, id="it has yet to run"),
        pytest.param([ran(OLD, 2, EDIT)], [OLD], False, id="it has run"),
        pytest.param([ran(OLD, 1, EDIT)], [NEW], True, id="it has moved"),
        pytest.param([ran(OLD, 2)], [OLD, NEW], True, id="another command took its place"),
        pytest.param([ran(OLD, 1, EDIT), ran(NEW, 2, EDIT)], [NEW], False, id="it has moved and run"),
        pytest.param([ran(OLD, 1, EDIT), ran(NEW, 2, EDIT)], [NEW, OLD], True, id="only one of two has run"),
    ],
)
def test_a_command_that_patched_the_workload_last_time(now, steps, is_pending):
    records = {record.key: record for record in now}
    assert awaiting_edits([ran(OLD, 1, EDIT)], records, steps) == ({"web"} if is_pending else set())
