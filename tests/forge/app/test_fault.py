"""Faults last until restored, and restore correctly after an interruption."""

from pathlib import Path

import pytest

from forge.app.faults import inject as use_case
from forge.app.journal import Journal
from forge.app.status import status
from forge.errors import UsageError
from forge.plan.faults.records import Fault, FaultMode
from forge.plan.objects import ObjectRef
from forge.plan.values import Key, Observed, Owner, Phase, Recorded, RecordPhase
from forge.state.model import State
from forge.state.store import StateStore
from tests.forge.app.fake_deployment import SIM, Place
from tests.forge.kit.fake_host import FakeHost, Killed, Machine
from tests.forge.kit.fake_lab import FakeLab, checked, file

pytestmark = pytest.mark.usefixtures("brief_uptime")

WEB = "name: web, args: [serve], restart: always"
DB = f"name: db, args: [serve], {checked(5432)}"


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeLab:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(file(WEB, DB, "name: tool, autoStart: false, args: [serve]"))
    fake.up()
    return fake


def hold(lab: FakeLab, *names: str, how: FaultMode = FaultMode.STOP) -> tuple[Fault, ...]:
    return use_case.inject(lab.lab, names, how, lab.listener, lab.cancel, request=lab.request)


def restore(lab: FakeLab, *names: str) -> bool:
    ended = use_case.restore(lab.lab, names, lab.listener, lab.cancel, request=lab.request)
    assert ended is not None
    return ended[1].is_complete


def held(lab: FakeLab) -> list[str]:
    return [str(fault) for fault in use_case.active_faults(lab.lab)]


@pytest.mark.slow
@pytest.mark.parametrize("how", [FaultMode.STOP, FaultMode.KILL])
def test_a_service_is_stopped_and_restored(lab: FakeLab, how: FaultMode) -> None:
    hold(lab, "web", how=how)
    assert lab.running() == {"db"}
    assert held(lab) == [f"fault {how} service/web"]
    assert lab.machine.containers["lab-web"].killed is (how is FaultMode.KILL)
    assert restore(lab, "web")
    assert lab.running() == {"web", "db"}
    assert held(lab) == []


@pytest.mark.slow
def test_up_ends_all_faults_and_says_so(lab: FakeLab) -> None:
    hold(lab, "web", "db")
    assert lab.plan() == (
        "start service/db, undoes fault stop service/db\nstart service/web, undoes fault stop service/web\n"
    )
    lab.up()
    assert lab.running() == {"web", "db"}
    assert held(lab) == []
    assert lab.plan() == ""


@pytest.mark.slow
def test_restoring_one_leaves_the_others(lab: FakeLab) -> None:
    hold(lab, "web", "db")
    assert restore(lab, "service/db")
    assert lab.running() == {"db"}
    assert held(lab) == ["fault stop service/web"]
    assert restore(lab)
    assert lab.running() == {"web", "db"}


@pytest.mark.slow
def test_a_service_without_auto_start_is_restored_too(lab: FakeLab) -> None:
    from dataclasses import replace

    lab.up(replace(lab.request, only=(Key("service", "tool"),)))
    hold(lab, "tool")
    lab.up()
    assert lab.running() == {"web", "db", "tool"}


@pytest.mark.slow
def test_stopping_twice_records_one_fault(lab: FakeLab) -> None:
    hold(lab, "web")
    hold(lab, "web", how=FaultMode.KILL)
    assert held(lab) == ["fault kill service/web"]
    assert restore(lab)
    assert lab.running() == {"web", "db"}


def test_status_does_not_report_a_fault_as_drift(lab: FakeLab) -> None:
    hold(lab, "web")
    assert status(lab.lab, lab.notes.append, lab.request).ok


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "code", "why"),
    [
        (["wbe"], "FG0780", "no service or cluster called 'wbe'"),
        (["web", "east/deployment/sim"], "FG0780", "no service or cluster called 'east'"),
        (["a/b/c/d/e"], "FG0780", "not a valid fault target"),
        (["cluster/web"], "FG0780", "no service or cluster called"),
        (["tool"], "FG0780", "no service or cluster called 'tool'"),
    ],
)
def test_an_unknown_target_changes_nothing(lab: FakeLab, names: list[str], code: str, why: str) -> None:
    with pytest.raises(UsageError, match=why) as raised:
        hold(lab, *names)
    assert raised.value.code == code
    assert held(lab) == []
    assert lab.running() == {"web", "db"}


def test_a_fault_needs_a_running_target(lab: FakeLab) -> None:
    from forge.app import services

    services.stop(lab.lab, ["web"], lab.listener, open_host=lab.open_host)
    with pytest.raises(UsageError) as raised:
        hold(lab, "web")
    assert raised.value.code == "FG0781"


def test_restoring_a_target_without_a_fault_is_refused(lab: FakeLab) -> None:
    hold(lab, "web")
    with pytest.raises(UsageError, match="'db' has no active fault") as raised:
        restore(lab, "db")
    assert raised.value.hint == "active faults: service/web"


def test_restore_without_faults_is_a_no_op(lab: FakeLab) -> None:
    assert use_case.restore(lab.lab, (), lab.listener, lab.cancel, request=lab.request) is None


@pytest.mark.slow
@pytest.mark.parametrize("when", ["before", "after"])
def test_an_interrupted_fault_is_listed_and_restored(lab: FakeLab, when: str) -> None:
    def killed(name: str) -> None:
        if name == "stop_service web":
            raise Killed

    setattr(lab.machine, when, killed)
    with pytest.raises(Killed):
        hold(lab, "web")
    setattr(lab.machine, when, lambda _: None)
    assert held(lab) == ["fault stop service/web"]
    lab.up()
    assert lab.running() == {"web", "db"}
    assert held(lab) == []
    assert lab.plan() == ""


def test_down_removes_faulted_services(lab: FakeLab) -> None:
    hold(lab, "web")
    lab.down()
    assert lab.machine.inventory() == set()
    assert use_case.active_faults(lab.lab) == ()


def test_removing_a_service_from_the_config_drops_its_fault(lab: FakeLab) -> None:
    hold(lab, "web")
    lab.write(file(DB))
    lab.up()
    assert held(lab) == []


EAST = Key("cluster", "east")


@pytest.mark.parametrize(
    ("kept", "ours", "count"),
    [
        pytest.param(True, False, 2, id="somebody else's, in a cluster that stays: given back"),
        pytest.param(True, True, 0, id="our own: it goes anyway"),
        pytest.param(False, False, 0, id="in a cluster that goes"),
    ],
)
def test_down_restores_workloads_that_forge_does_not_own(
    tmp_path: Path, kept: bool, ours: bool, count: int
) -> None:
    place = Place()
    fault = place.fault()
    place.inject(fault)
    made = (ObjectRef(*SIM, uid=fault.uid),) if ours else ()
    step = Recorded(Key("step", "east/app/01-manifest"), RecordPhase.CREATED, objects=made)
    state = State(Owner("lab", "1"), resources={step.key: step}, faults=(fault,))
    recorder = Journal(StateStore(tmp_path), state, lambda: 1.0)
    scene = use_case.FaultContext(recorder, FakeHost(Machine()), place, place.said.append, place.cancel)  # type: ignore[arg-type]  # the port it uses
    use_case.restore_foreign_workloads(
        scene, {EAST: Observed(EAST, Owner("lab", "1"), "f", Phase.RUNNING, kept=kept)}
    )
    assert place.thing["spec"]["replicas"] == count
    assert (recorder.state.faults == ()) is (count == 2)


def test_down_continues_when_a_restore_fails(tmp_path: Path) -> None:
    place = Place()
    fault = place.fault()
    place.inject(fault)
    place.cluster.down = True
    recorder = Journal(StateStore(tmp_path), State(Owner("lab", "1"), faults=(fault,)), lambda: 1.0)
    scene = use_case.FaultContext(recorder, FakeHost(Machine()), place, place.said.append, place.cancel)  # type: ignore[arg-type]  # the port it uses
    use_case.restore_foreign_workloads(
        scene, {EAST: Observed(EAST, Owner("lab", "1"), "f", Phase.RUNNING, kept=True)}
    )
    assert "back to 2 replicas" in place.said[-1]
