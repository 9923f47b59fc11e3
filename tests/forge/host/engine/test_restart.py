"""Recovery from a Docker restart or crash during an operation."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from forge.errors import OperationFailed, ToolMissing
from forge.host.engine import Engine
from forge.host.engine.host import ContainerHost
from forge.plan.resources import RestartPolicy
from forge.plan.values import Observed, Phase
from tests.forge.host.docker_lab import IMAGE, make_service, owner
from tests.forge.kit.host_contract import Lab, MakeService, Programs, following, lab, other_owner, program
from tests.kit import docker_engine
from tests.kit.docker_engine import EngineHome, halt, launch
from tests.kit.eventually import eventually
from tests.kit.images import python_image

__all__ = ["lab", "make_service", "other_owner", "owner", "program"]

pytestmark = [pytest.mark.docker, pytest.mark.long]


@pytest.fixture(scope="module")
def home(docker: Engine) -> Iterator[EngineHome]:
    """A dedicated engine, because these tests stop it. The `docker` fixture checks that one can run."""
    it = docker_engine.start(current=True)
    python_image(it.engine, IMAGE)
    yield it
    docker_engine.end(it)


@pytest.fixture
def host(home: EngineHome, tmp_path: Path) -> ContainerHost:
    return ContainerHost(tmp_path / "state", home.engine)


def in_thread(call: Callable[[], object]) -> tuple[threading.Thread, list[object]]:
    """Start the call in a thread. Return the thread and the holder of its result."""
    outcome: list[object] = []

    def run() -> None:
        try:
            outcome.append(call())
        except Exception as error:  # noqa: BLE001 - the outcome, for the test to look at
            outcome.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    return thread, outcome


def kill(home: EngineHome) -> None:
    pid = home.pid()
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: home.pid() is None)


def test_observation_waits_for_an_engine_restart(lab: Lab, home: EngineHome) -> None:
    assert lab.host.observe(lab.owner, {}) == {}
    halt(home)
    looking, outcome = in_thread(lambda: lab.host.observe(lab.owner, {}))
    launch(home)
    looking.join(60)
    assert outcome == [{}]


def test_an_engine_that_does_not_come_back_is_missing(
    lab: Lab, home: EngineHome, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("forge.host.engine.connection._RESTART_S", 0.2)
    assert lab.host.observe(lab.owner, {}) == {}
    halt(home)
    try:
        with pytest.raises(ToolMissing, match="cannot reach a container engine"):
            lab.host.observe(lab.owner, {})
    finally:
        launch(home)


def test_log_following_survives_an_engine_restart(
    lab: Lab, home: EngineHome, make_service: MakeService, program: Programs, monkeypatch
) -> None:
    monkeypatch.setattr(
        "forge.host.engine.connection._RESTART_S", 0.0
    )  # the outage outlasts a call's patience
    web = make_service("web", program.say("one", "two"), restart=RestartPolicy.ALWAYS)
    seen = lab.create(web)
    lab.says(seen, "ready")
    with following(lab.host, seen) as lines:
        eventually(lambda: len(lines), lambda count: count == 3)
        halt(home)
        launch(home)
        eventually(lambda: len(lines), lambda count: count >= 6)
    assert [line.text for line in lines] == ["one", "two", "ready"] * 2


def test_an_action_interrupted_by_an_engine_crash_is_retryable(
    lab: Lab, home: EngineHome, make_service: MakeService, program: Programs
) -> None:
    web = make_service("web", program.ignore_term())
    seen = lab.create(web)
    lab.says(seen, "ready")
    stopping, outcome = in_thread(lambda: lab.host.stop_service(seen, 60))
    eventually(lambda: _was_signalled(home.engine, seen))
    kill(home)
    stopping.join(60)
    (failed,) = outcome
    assert isinstance(failed, OperationFailed)
    assert (failed.code, failed.is_transient) == ("FG0302", True)
    launch(home)
    lab.host.stop_service(lab.look(web), 0)
    assert lab.look(web).phase is Phase.STOPPED
    lab.host.remove_service(seen, 0)
    assert lab.host.observe(lab.owner, {}) == {}


def _was_signalled(engine: Engine, seen: Observed) -> bool:
    filters = (f"--filter=container={seen.id}", "--filter=event=kill")
    return bool(engine.run("events", "--since=0", "--until=0s", *filters))
