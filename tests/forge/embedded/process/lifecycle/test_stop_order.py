"""When each process of a stopping service gets the signal."""

import pytest

from forge.embedded.process.lifecycle.stop_order import Member, Parent, Turn, turn_of

SHELL = Parent.SIGNALLED_SHELL
ROWS = {
    "`tee` behind a worker that saves": (Member(Parent.ENDED, is_fed_by_handler=True), Turn.AFTER_WRITER),
    "a worker behind a producer": (Member(Parent.ENDED, has_handler=True, is_fed_by_handler=True), Turn.NOW),
    "Redis after its wrapper has ended": (Member(Parent.ENDED, has_handler=True), Turn.NOW),
    "a pool whose parent has died": (Member(Parent.ENDED, is_fork=True), Turn.NOW),
    "a worker under concurrently": (Member(Parent.ENDED_BELOW_WRAPPER, has_handler=True), Turn.LAST_CALL),
    "Celery's pool": (Member(Parent.SIGNALLED, is_fork=True, has_handler=True), Turn.AFTER_PARENT),
    "a command of a pool's task": (Member(Parent.NOT_SIGNALLED, has_handler=True), Turn.AFTER_PARENT),
    "a server that npm may have signalled": (Member(Parent.SIGNALLED, has_handler=True), Turn.LAST_CALL),
    "Redis in the foreground of a script with a trap": (Member(SHELL, has_handler=True), Turn.NOW),
    "a job that such a script lets finish": (Member(SHELL), Turn.LAST_CALL),
    "a server that a trap stops": (Member(SHELL, has_handler=True, is_in_background=True), Turn.LAST_CALL),
}


@pytest.mark.parametrize(("member", "turn"), ROWS.values(), ids=ROWS)
def test_turn(member, turn):
    assert turn_of(member) is turn
