"""Exponential backoff with jitter, a cap and Retry-After."""

from hypothesis import given
from hypothesis import strategies as st

from grid.kube.backoff import Backoff


def test_backoff_doubles_to_its_cap_and_resets() -> None:
    backoff = Backoff(lambda: 1.0)
    assert [backoff.next_delay() for _ in range(7)] == [1, 2, 4, 8, 16, 30, 30]
    backoff.reset()
    assert backoff.next_delay() == 1


def test_retry_after_is_honoured_up_to_a_limit() -> None:
    backoff = Backoff(lambda: 0.0)
    assert (backoff.next_delay(5.0), backoff.next_delay(3600.0)) == (5.0, 30.0)


@given(st.floats(0, 1), st.integers(0, 2000))
def test_it_is_never_over_its_cap(random: float, failures: int) -> None:
    backoff = Backoff(lambda: random)
    waits = [backoff.next_delay() for _ in range(failures)]
    assert all(0 <= wait <= 30 for wait in waits)
