"""Another process can tell from the activity log what a lab's commands did, and are doing."""

import os

import pytest

from forge.app.monitor import timeline
from forge.app.monitor.views import Item, ItemHealth, Run, RunningAction
from forge.plan.faults.records import Fault, FaultMode
from forge.state.activity import Activity, ActivityLog
from forge.state.lock import LockHolder, current_holder, locked
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")

BEGUN = [
    Activity(10, "begin", "up", actions=3),
    Activity(11, "action", "service/a", "started", "create"),
    Activity(11, "action", "service/b", "started", "create"),
    Activity(12, "action", "service/a", "done", "create"),
]
FAILED = [Activity(13, "action", "service/b", "failed", "it exited"), Activity(14, "end", word="failed")]


def holder(since):
    return LockHolder(1, "praxis-forge fault stop", since)


def test_a_run_belongs_to_the_holder_that_began_it():
    assert timeline.current_run(BEGUN, holder(9)) == Run(
        "up", 9, 3, 1, 0, (RunningAction("service/b", "create", 11),)
    )
    assert timeline.current_run(BEGUN, holder(20)) == Run("fault stop", 20)
    assert timeline.current_run(BEGUN, None) is None


@pytest.mark.parametrize(
    ("log", "held", "expected"),
    [
        (BEGUN, holder(9), (None, "starting", "up", "")),
        (BEGUN, None, (12, "failing", "up did not finish", "")),
        (BEGUN, holder(20), (12, "failing", "up did not finish", "")),
        (BEGUN + FAILED, None, (14, "failing", "up failed", "service/b: it exited")),
        ([*BEGUN, Activity(14, "end", word="done")], holder(9), (14, "healthy", "up", "3 actions")),
    ],
    ids=["running", "killed", "killed-before-another-command", "failed", "done"],
)
def test_a_runs_entry(log, held, expected):
    assert [(e.until, e.health, e.text, e.detail) for e in timeline.runs(log, held)] == [expected]


def test_the_state_decides_which_faults_are_active():
    log = [
        Activity(1, "fault", "a", text="A"),
        Activity(2, "restore", "a"),
        Activity(3, "fault", "b", text="B"),
    ]
    found = timeline.faults(log, [Fault("service/c", FaultMode.KILL, 4)])
    assert sorted((e.at, e.until, e.text) for e in found) == [
        (1, 2, "A"),
        (3, 3, "B"),
        (4, None, "fault kill service/c"),
    ]


def test_a_failure_lasts_until_the_item_recovers():
    changes = timeline.HealthChanges()
    for now, health in enumerate(["healthy", "failing", "failing", "healthy", "faulted", "failing"]):
        changes.observe([Item("service/a", "service", "a", ItemHealth(health), "")], now)
    assert [(e.at, e.until) for e in changes.entries] == [(1, 3), (5, None)]


def test_up_writes_the_log_and_down_removes_it(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a"))
    log = ActivityLog(lab.lab.state_dir)
    lab.up()
    lab.up()
    entries = [(e.type, e.subject, e.word) for e in log.read() if not e.subject.startswith("image")]
    assert entries == [
        ("begin", "up", ""),
        ("action", "service/a", "started"),
        ("action", "service/a", "done"),
        ("end", "", "done"),
    ]
    assert log.path.stat().st_mode & 0o777 == 0o600
    lab.down()
    assert not log.path.exists()


def test_the_log_is_trimmed_and_survives_damage(tmp_path):
    log = ActivityLog(tmp_path)
    log.begin("first")
    line = log.path.read_bytes()
    damage = [b"\xff", b"[]", b"{}", b"[" * 9999, line.replace(b'"at": ', b'"at": NaN, "x": '), line[:20]]
    log.path.write_bytes(b"\n".join(damage) + b"\n" + line * 4000)
    log.begin("last")
    assert [entry.subject for entry in log.read()] == ["first"] * 300 + ["last"]
    ActivityLog(tmp_path / "gone").begin("up")
    assert not (tmp_path / "gone").exists()


def test_only_a_live_holder_counts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with locked(tmp_path, "lab", "praxis-forge up", timeout_s=1, on_wait=print):
        assert current_holder(tmp_path).pid == os.getpid()
        text = (tmp_path / "lock").read_text()
    assert current_holder(tmp_path) is None
    (tmp_path / "lock").write_text(text.replace(f'"pid": {os.getpid()}', f'"pid": {2**22 + 1}'))
    assert current_holder(tmp_path) is None
