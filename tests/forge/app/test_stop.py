"""`stop` and `start` on a fake machine."""

import pytest

from forge.app import services, stacks
from forge.app import stop as pause
from forge.app.environments import environments
from forge.app.faults import inject as fault
from forge.app.status import status
from forge.errors import Interrupted, OperationFailed, UsageError
from forge.plan.faults.records import FaultMode
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD

pytestmark = pytest.mark.slow

CONFIG = (
    HEAD
    + """\
  images: [{name: "app:1", load: [east]}]
  clusters:
    - {name: east, stacks: [seed]}
    - {name: shared, driver: existing, context: shared}
  stacks:
    seed: {steps: [{type: exec, command: [sh, -c, "echo one >> seeded"]}]}
  services:
    - {name: web, image: "app:1"}
    - {name: tool, image: "app:1", autoStart: false}
    - {name: idle, image: "app:1", autoStart: false}
"""
)


@pytest.fixture
def lab(tmp_path):
    lab = FakeClusterLab(tmp_path, Machine())
    lab.fleet.contexts["shared"] = "uid-shared"
    lab.write(CONFIG)
    assert lab.up()[1].is_complete
    services.start(lab.lab, ["tool", "idle"], lab.listener, lab.cancel, lab.request)
    services.stop(lab.lab, ["idle"], lab.listener, open_host=lab.open_host)
    return lab


def stop(lab):
    return list(map(str, pause.stop(lab.lab, lab.notes.append, lab.cancel, lab.request)))


def start(lab):
    assert pause.start(lab.lab, lab.listener, lab.cancel, lab.request)[1].is_complete


def running(lab):
    return lab.running() | {c.resource.name for c in lab.fleet.clusters.values() if c.running}


def shown(lab):
    found = status(lab.lab, lab.notes.append, lab.request)
    return found.is_stopped, [f"{row.key}: {text}" for row in found.rows for text in row.drift]


def test_start_brings_back_what_stop_halted(lab):
    before = running(lab), lab.inventory()
    assert stop(lab) == ["cluster/east", "service/tool", "service/web"]
    assert running(lab) == {"shared"}
    assert shown(lab) == (True, [])
    assert "not found" not in lab.plan()
    assert stop(lab) == []
    start(lab)
    assert (running(lab), lab.inventory()) == before
    assert shown(lab) == (False, [])


def test_ls_knows_a_stopped_lab(lab, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", f"unix://{lab.folder}/no.sock")
    stop(lab)
    assert [e.state for e in environments(print) if e.state_dir == str(lab.lab.state_dir)] == ["stopped"]


def test_start_runs_a_command_again_only_if_it_was_edited(lab):
    stop(lab)
    start(lab)
    stop(lab)
    lab.write(CONFIG.replace("echo one", "echo two"))
    start(lab)
    assert (lab.folder / "seeded").read_text().split() == ["one", "two"]


def test_start_refuses_an_edit_that_deletes_data_and_the_flag_accepts_it(lab):
    stop(lab)
    lab.write(CONFIG.replace("{name: east,", "{name: east, nodes: {workers: 1},"))
    with pytest.raises(UsageError, match=r"FG0874.*cluster/east: deletes all data"):
        start(lab)
    assert running(lab) == {"shared"}
    assert lab.up_deleting()[1].is_complete
    assert running(lab) == {"shared", "east", "web", "tool"}


def test_a_failed_stop_is_finished_by_the_next(lab):
    lab.fleet.fail["stop_cluster east"] = [OperationFailed("FG0302", "the engine is busy")]
    with pytest.raises(OperationFailed):
        stop(lab)
    assert shown(lab) == (False, [])
    assert stop(lab) == ["cluster/east"]
    start(lab)
    assert running(lab) == {"shared", "east", "web", "tool"}


def test_start_undoes_an_interrupted_stop(lab):
    done = set()

    def interrupt_after_the_services(mutation):
        done.add(mutation)
        if done >= {"stop_service web", "stop_service tool"}:
            lab.cancel.set()

    lab.machine.after = interrupt_after_the_services
    with pytest.raises(Interrupted):
        stop(lab)
    assert running(lab) == {"shared", "east"}
    lab.machine.after = lambda _: None
    lab.cancel.clear()
    start(lab)
    assert running(lab) == {"shared", "east", "web", "tool"}
    assert not any(record.resume for record in lab.lab.state().resources.values())


def test_stop_and_down_need_no_file(lab):
    (lab.folder / "forge.yaml").unlink()
    stop(lab)
    assert lab.down().is_complete
    assert lab.running() == set()
    with pytest.raises(UsageError, match="FG0401"):
        start(lab)


def test_commands_that_need_a_running_lab_say_so(lab):
    stop(lab)
    with pytest.raises(UsageError, match="FG0870"):
        fault.inject(
            lab.lab, ["east/deploy/x"], FaultMode.KILL, lab.listener, lab.cancel, request=lab.request
        )
    with pytest.raises(UsageError, match="FG0870"):
        stacks.status(lab.lab, None, None, lab.request)


def test_a_lab_with_nothing_to_halt_starts_too(tmp_path):
    lab = FakeClusterLab(tmp_path, Machine())
    lab.fleet.contexts["shared"] = "uid-shared"
    lab.write(HEAD + "  clusters: [{name: shared, driver: existing, context: shared}]\n")
    lab.up()
    assert stop(lab) == []
    start(lab)
    assert shown(lab) == (False, [])
