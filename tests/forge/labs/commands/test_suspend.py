"""`suspend` and `resume` on the two-clusters lab, and beside the other commands."""

import secrets
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from forge.state.store import StateStore
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left, processes_with
from tests.forge.kit.two_clusters import copied, said
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

WHOLE = "door > west > east"
EAST_ECHO = "east/echo/deployment/echo"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("suspend")
    port = copied(folder, f"two-{secrets.token_hex(4)}")
    env = {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path_factory.mktemp("xdg"))}
    forge = ForkedForge(folder, env, timeout_s=200)
    try:
        forge("up")
        yield forge, port
        forge("suspend")
    finally:
        forge("down")
    assert processes_left(folder) == {}


def servers(forge):
    """By process id, whether each of the lab's three servers is frozen."""
    found = [pid for pid, line in processes_with(str(forge.folder)).items() if "echo.py" in line]
    assert len(found) == 3
    return {pid: Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T" for pid in found}


@pytest.mark.parametrize("command", ["resume", pytest.param("up", marks=pytest.mark.long)])
def test_the_same_processes_serve_after_the_break(lab, command):
    forge, port = lab
    before = servers(forge)
    assert forge.data("suspend")["suspended"] == ["cluster/east", "cluster/west", "service/door"]
    forge("suspend")
    assert servers(forge) == dict.fromkeys(before, True)
    status = forge.data("status")
    assert (status["suspended"], status["stopped"]) == (True, False)
    assert [one["state"] for one in forge.data("ls")["environments"]] == ["suspended"]
    assert "praxis-forge --runtime embedded resume" in forge("fault", "stop", "door", check=2).stderr
    with socket.create_connection(("127.0.0.1", port), 10) as waiting:
        waiting.sendall(b"GET / HTTP/1.0\r\n\r\n")
        forge(command)
        assert said(port) == WHOLE
        assert waiting.makefile().read().strip().endswith(WHOLE)
    assert servers(forge) == before
    assert forge.data("plan")["changes"] == []
    assert forge.data("resume") == {"resumed": []}


def test_what_a_fault_has_paused_stays_paused(lab):
    forge, port = lab
    forge("fault", "pause", "door", EAST_ECHO)
    before = servers(forge)
    assert sorted(before.values()) == [False, True, True]
    forge("suspend")
    forge("resume")
    assert servers(forge) == before
    forge("fault", "restore", "--all")
    assert said(port) == WHOLE


def test_a_fault_that_fell_due_during_the_break_has_ended_when_resume_returns(lab):
    forge, port = lab
    forge("fault", "partition", "east", "--for", "1h")
    forge("suspend")
    store = StateStore(forge.folder / ".forge")
    state = store.read()
    store.write(replace(state, faults=(replace(state.faults[0], until=state.faults[0].at),)))
    forge("resume")
    assert store.read().faults == ()
    assert said(port) == WHOLE
    eventually(lambda: not any("faults.timer" in line for line in processes_with(str(forge.folder)).values()))


@pytest.mark.long
def test_a_suspended_lab_can_be_stopped_and_started(lab):
    forge, port = lab
    forge("suspend")
    forge("stop")
    assert not any("echo.py" in line for line in processes_with(str(forge.folder)).values())
    for command in ("suspend", "resume"):
        assert "the lab is stopped" in forge(command, check=2).stderr
    forge("start")
    assert said(port) == WHOLE
