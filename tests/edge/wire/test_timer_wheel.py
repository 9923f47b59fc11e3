"""Timers fire shortly after their deadline, are cheap to reschedule and leak no references."""

import asyncio
import ssl
from collections.abc import Callable
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.wire.dispatcher import Dispatcher
from edge.wire.timer_wheel import NEVER, TICK_S, Timer, TimerWheel
from edge.wire.tls_transport import TlsTransport

ROUNDING = 1e-9
"""Sums and differences of instants: 4.0 + 63 ticks - 4.0 is a little more than 63 ticks."""


class Noting(asyncio.Transport):
    """Count timer expiries and call *then* on each.

    Compiled classes cannot be subclassed, so this uses a real TLS layer's timer, which closes this transport
    when it fires.
    """

    def __init__(self, then: Callable[[], None] = lambda: None) -> None:
        super().__init__()
        self.fired = 0
        self._then = then
        self.timer = _timer_of(self)

    def abort(self) -> None:
        self.fired += 1
        self._then()

    def write(self, data: object) -> None:
        """Discard handshake bytes."""


def _timer_of(noting: Noting) -> Timer:
    async def make() -> Timer:
        secure = TlsTransport(_Nobody(), _tls(), TimerWheel(0), lambda *_: None, "nobody.test")
        secure.connection_made(noting)
        return secure

    return asyncio.run(make())


@cache
def _tls() -> ssl.SSLContext:
    return ssl.create_default_context()


class _Nobody(asyncio.Protocol):
    """A protocol whose connection is never established."""

    def get_buffer(self, sizehint: int) -> memoryview:
        raise AssertionError(sizehint)

    def buffer_updated(self, nbytes: int) -> None:
        raise AssertionError(nbytes)


def _turn(wheel: TimerWheel, start: float, seconds: float, noting: Noting) -> float | None:
    """Advance tick by tick; return the time at which the timer fired, or None."""
    ticks = int(seconds / TICK_S)
    for tick in range(ticks + 1):
        now = start + tick * TICK_S
        wheel.advance(now)
        if noting.fired:
            return now
    return None


@given(st.floats(0, 50), st.floats(0.0, 20))
def test_it_fires_after_the_deadline_and_within_three_ticks(start: float, in_s: float) -> None:
    wheel, noting = TimerWheel(start), Noting()
    wheel.advance(start)
    wheel.arm(noting.timer, in_s)
    fired = _turn(wheel, start, in_s + 1, noting)
    assert fired is not None
    assert in_s - ROUNDING <= fired - start <= in_s + 3 * TICK_S + ROUNDING
    assert noting.timer.deadline == NEVER


def test_a_later_deadline_puts_it_off_and_an_earlier_one_brings_it_forward() -> None:
    wheel, noting = TimerWheel(0.0), Noting()
    wheel.arm(noting.timer, 1.0)
    wheel.arm(noting.timer, 3.0)
    assert _turn(wheel, 0.0, 2.5, noting) is None
    wheel.arm(noting.timer, 0.1)
    assert _turn(wheel, 2.5, 0.4, noting) is not None


def test_due_timers_can_be_postponed_after_a_clock_jump() -> None:
    wheel, late, lost = TimerWheel(0.0), Noting(), Noting()
    wheel.arm(late.timer, 1.0)
    wheel.arm(lost.timer, 1.0)
    wheel.advance(100.0, due_by=0.0)
    wheel.arm(late.timer, 1.0)
    wheel.advance(100.0 + TICK_S)
    assert (late.fired, lost.fired) == (0, 1)
    assert _turn(wheel, 100.0, 2.0, late) is not None


async def test_input_is_read_before_a_deadline_also_after_two_pauses_in_a_row() -> None:
    dispatcher = Dispatcher()
    noting = await asyncio.to_thread(Noting)
    clock = [dispatcher.now()]
    dispatcher.now = lambda: clock[0]

    def tick_after_a_pause():
        clock[0] += 10
        dispatcher.start_timers()
        dispatcher.stop_timers()

    tick_after_a_pause()
    dispatcher.wheel.arm(noting.timer, 1.0)
    tick_after_a_pause()
    assert noting.fired == 0
    tick_after_a_pause()
    assert noting.fired == 1


def test_a_disarmed_timer_does_not_fire_and_is_dropped_with_its_bucket() -> None:
    wheel, noting = TimerWheel(0.0), Noting()
    wheel.arm(noting.timer, 1.0)
    noting.timer.deadline = NEVER
    assert _turn(wheel, 0.0, 2.0, noting) is None
    assert len(wheel) == 0


def test_a_removed_timer_leaves_no_reference() -> None:
    wheel, noting = TimerWheel(0.0), Noting()
    wheel.arm(noting.timer, 100.0)
    wheel.cancel(noting.timer)
    assert len(wheel) == 0


def test_a_callback_can_rearm_its_timer_and_remove_others() -> None:
    wheel = TimerWheel(0.0)
    other = Noting()

    def again() -> None:
        wheel.cancel(other.timer)
        if busy.fired < 3:
            wheel.arm(busy.timer, 0.0)

    busy = Noting(again)
    wheel.arm(other.timer, 0.5)
    wheel.arm(busy.timer, 0.5)
    for tick in range(100):
        wheel.advance(tick * TICK_S)
    assert busy.fired == 3
    assert other.fired <= 1
    assert len(wheel) == 0


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 3), st.floats(0, 3)), max_size=60))
def test_each_timer_lies_in_one_bucket_whatever_happens(moves: list[tuple[int, float]]) -> None:
    wheel, timers = TimerWheel(0.0), [Noting().timer for _ in range(4)]
    now = 0.0
    for which, in_s in moves:
        wheel.arm(timers[which], in_s)
        now += in_s / 4
        wheel.advance(now)
        assert len(wheel) <= 4
    wheel.advance(now + 10)
    assert len(wheel) == 0


def test_a_failing_callback_does_not_block_other_timers(caplog: pytest.LogCaptureFixture) -> None:
    def fail() -> None:
        raise RuntimeError("a bug")

    wheel, all_of_them = TimerWheel(0.0), [Noting(), Noting(fail), Noting()]
    for noting in all_of_them:
        wheel.arm(noting.timer, 0.1)
    wheel.advance(1.0)
    assert [noting.fired for noting in all_of_them] == [1, 1, 1]
    assert "the handling of a deadline failed" in caplog.text
