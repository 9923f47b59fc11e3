"""Container restart decisions and statuses."""

from typing import Any

import pytest

from forge.embedded.node.kubelet import containers
from forge.embedded.node.kubelet.containers import ContainerAction, ContainerState
from forge.embedded.process.spec import ProcessPhase, ProcessStatus

NOW = 1_780_000_000.0
CONTAINER = {"name": "c", "image": "app:1"}


def status(
    phase: ProcessPhase, *, run: int = 1, code: int | None = None, ran_s: float = 1.0
) -> ProcessStatus:
    return ProcessStatus(
        "u.c.1",
        "u.c",
        phase,
        run=run,
        exit_code=code,
        started_at=NOW - ran_s,
        ended_at=NOW if code is not None else None,
    )


@pytest.mark.parametrize(
    ("found", "policy", "due_at", "expected"),
    [
        pytest.param(None, "Always", 0, ContainerAction(start=True), id="never made"),
        pytest.param(status(ProcessPhase.RUNNING), "Always", 0, ContainerAction(), id="running"),
        pytest.param(
            status(ProcessPhase.FAILED, code=1),
            "Always",
            NOW + 2,
            ContainerAction(wait_s=2),
            id="in its back-off",
        ),
        pytest.param(
            status(ProcessPhase.FAILED, code=1),
            "Always",
            NOW,
            ContainerAction(start=True),
            id="after its back-off",
        ),
        pytest.param(
            status(ProcessPhase.COMPLETED, code=0),
            "Always",
            0,
            ContainerAction(start=True),
            id="done, but always wanted",
        ),
        pytest.param(status(ProcessPhase.COMPLETED, code=0), "OnFailure", 0, ContainerAction(), id="done"),
        pytest.param(
            status(ProcessPhase.FAILED, code=1),
            "OnFailure",
            0,
            ContainerAction(start=True),
            id="failed, to be tried again",
        ),
        pytest.param(
            status(ProcessPhase.FAILED, code=1), "Never", 0, ContainerAction(), id="failed for good"
        ),
        pytest.param(
            status(ProcessPhase.BROKEN),
            "Always",
            0,
            ContainerAction(start=True),
            id="left behind by a dead daemon",
        ),
        pytest.param(
            status(ProcessPhase.BROKEN), "Never", 0, ContainerAction(), id="left behind, and never again"
        ),
        pytest.param(
            status(ProcessPhase.STOPPED, code=143),
            "Always",
            0,
            ContainerAction(start=True),
            id="ended by its probe",
        ),
    ],
)
def test_the_next_step(
    found: ProcessStatus | None, policy: str, due_at: float, expected: ContainerAction
) -> None:
    assert containers.step(found, policy, ContainerState(due_at=due_at), NOW) == expected


def test_backoff_grows_on_quick_exits_and_resets_after_a_long_run() -> None:
    memory, waits = ContainerState(image="app:1"), []
    for run in range(1, 6):
        containers.record_exit(memory, status(ProcessPhase.FAILED, run=run, code=1), NOW)
        waits.append(memory.due_at - NOW)
    assert waits == [0.5, 1, 2, 4, 8]
    containers.record_exit(memory, status(ProcessPhase.FAILED, run=6, code=1, ran_s=60), NOW)
    assert memory.due_at - NOW == 0.5


def test_an_exit_caused_by_node_shutdown_has_no_backoff() -> None:
    memory = ContainerState()
    containers.record_exit(memory, status(ProcessPhase.STOPPED, run=4, code=0), NOW)
    assert (memory.quick, memory.due_at) == (0, 0.0)


def test_an_exit_is_recorded_once() -> None:
    memory, ended = ContainerState(ready=True, started=True), status(ProcessPhase.FAILED, code=1)
    assert containers.record_exit(memory, ended, NOW)
    assert not containers.record_exit(memory, ended, NOW)
    assert (memory.ready, memory.started) == (False, False)


@pytest.mark.parametrize(
    ("found", "memory", "state"),
    [
        pytest.param(None, ContainerState(), {"waiting": {"reason": "ContainerCreating"}}, id="not made"),
        pytest.param(
            None,
            ContainerState(waiting=("ImagePullBackOff", "why")),
            {"waiting": {"reason": "ImagePullBackOff", "message": "why"}},
            id="without an image",
        ),
        pytest.param(
            status(ProcessPhase.RUNNING),
            ContainerState(),
            {"running": {"startedAt": containers.format_timestamp(NOW - 1)}},
            id="running",
        ),
        pytest.param(
            status(ProcessPhase.FAILED, code=3, run=2),
            ContainerState(seen=2, quick=2),
            {
                "waiting": {
                    "reason": "CrashLoopBackOff",
                    "message": "back-off 1s restarting failed container=c",
                }
            },
            id="in its back-off",
        ),
        pytest.param(
            status(ProcessPhase.FAILED, code=3, run=2),
            ContainerState(seen=2),
            {"terminated": containers.terminated_state(status(ProcessPhase.FAILED, code=3, run=2))},
            id="about to start again",
        ),
        pytest.param(
            status(ProcessPhase.FAILED, code=3, run=2),
            ContainerState(seen=2, waiting=("CreateContainerError", "why")),
            {"waiting": {"reason": "CreateContainerError", "message": "why"}},
            id="without a way to start again",
        ),
    ],
)
def test_the_state_of_a_container(
    found: ProcessStatus | None, memory: ContainerState, state: dict[str, Any]
) -> None:
    assert containers.describe(CONTAINER, found, "Always", memory, NOW)["state"] == state


def test_a_waiting_container_reports_its_last_termination() -> None:
    told = containers.describe(
        CONTAINER, status(ProcessPhase.FAILED, code=3, run=4), "Always", ContainerState(seen=4, quick=1), NOW
    )
    assert told["restartCount"] == 3
    assert told["lastState"]["terminated"]["exitCode"] == 3
    assert told["containerID"] == "process://u.c.1-4"


def test_a_dead_daemon_counts_as_a_kill() -> None:
    ended = containers.terminated_state(status(ProcessPhase.BROKEN))
    assert (ended["exitCode"], ended["reason"]) == (137, "Unknown")
    assert "daemon exited" in ended["message"]
