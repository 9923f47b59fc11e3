"""Restart policies depend only on the exit code.

Back-off doubles up to a cap and resets after a stable run.
"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.embedded.process.lifecycle import restart
from forge.embedded.process.spec import Backoff, ProcessPhase, ProcessRestartPolicy

DOCKER = Backoff(first_s=0.1, cap_s=10.0, stable_s=10.0)


@pytest.mark.parametrize(
    ("policy", "code", "again"),
    [
        pytest.param(ProcessRestartPolicy.NO, 0, False, id="no: a success ends it"),
        pytest.param(ProcessRestartPolicy.NO, 1, False, id="no: a failure ends it"),
        pytest.param(ProcessRestartPolicy.ON_FAILURE, 0, False, id="on-failure: a success ends it"),
        pytest.param(ProcessRestartPolicy.ON_FAILURE, 1, True, id="on-failure: a failure restarts it"),
        pytest.param(ProcessRestartPolicy.ON_FAILURE, 137, True, id="on-failure: a kill restarts it"),
        pytest.param(ProcessRestartPolicy.ALWAYS, 0, True, id="always: a success restarts it"),
        pytest.param(ProcessRestartPolicy.ALWAYS, 1, True, id="always: a failure restarts it"),
        pytest.param(
            ProcessRestartPolicy.UNLESS_STOPPED, 0, True, id="unless-stopped: a success restarts it"
        ),
    ],
)
def test_restart_policies(policy: ProcessRestartPolicy, code: int, again: bool) -> None:
    assert restart.should_restart(policy, code) is again


def test_an_exit_is_classified_as_success_or_failure() -> None:
    assert restart.final_phase(0) is ProcessPhase.COMPLETED
    assert restart.final_phase(143) is ProcessPhase.FAILED


def test_backoff_doubles_up_to_the_cap() -> None:
    waits = [restart.delay_s(n, DOCKER) for n in range(1, 10)]
    assert waits == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10.0, 10.0]


def test_a_stable_run_resets_the_backoff() -> None:
    assert restart.count_quick_exits(7, 10.0, DOCKER) == 0
    assert restart.count_quick_exits(7, 9.99, DOCKER) == 8


@given(st.integers(0, 10_000))
def test_backoff_stays_between_the_initial_delay_and_the_cap(quick_exits: int) -> None:
    assert 0.1 <= restart.delay_s(quick_exits, DOCKER) <= 10.0
