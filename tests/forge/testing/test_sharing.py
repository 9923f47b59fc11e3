"""Tests remove only a lab that they started, and keep the data of any other."""

import os
from types import SimpleNamespace

import pytest

from forge.plan.data_safety.deletion_policy import TEST
from forge.testing import sharing
from forge.testing.sharing import SharedLab


class LabWithData:
    name = "lab"
    fault = SimpleNamespace(active=tuple)

    def __init__(self, folder):
        self.config = folder / "forge.yaml"
        self.state_dir = folder / ".forge"
        self.is_up = False
        self.has_data = True

    def _bring_up(self, command, **_):
        self.is_up = True
        if command != TEST:
            self.has_data = False

    def _take_down(self, _retention):
        self.is_up = False
        self.has_data = False


@pytest.fixture
def fake_lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(sharing.subprocess, "Popen", lambda *_, **__: None)  # no watchdog
    return LabWithData(tmp_path)


def joined(lab, *, keep=False):
    shared = SharedLab.join(lab, lambda _: None)
    shared.start(keep=keep)
    return shared


@pytest.mark.parametrize(
    ("was_up", "keep", "is_removed"), [(False, False, True), (False, True, False), (True, False, False)]
)
def test_which_lab_is_removed(fake_lab, was_up, keep, is_removed):
    fake_lab.is_up = was_up
    joined(fake_lab, keep=keep).leave()
    assert fake_lab.is_up is not is_removed


def test_a_running_lab_is_updated_without_losing_data(fake_lab):
    fake_lab.is_up = True
    joined(fake_lab).leave()
    assert fake_lab.has_data


def test_a_lab_that_outlived_a_killed_run_is_the_users(fake_lab):
    killed = joined(fake_lab)
    os.close(killed._users)
    joined(fake_lab).leave()
    assert fake_lab.is_up


def test_a_turn_restores_only_its_own_faults_even_after_a_kill(fake_lab):
    users, tests = (SimpleNamespace(name=name, at=1.0) for name in ("the user's", "the test's"))
    active = [users]
    fake_lab.fault = SimpleNamespace(active=active.copy, _restore=lambda _, faults: active.remove(*faults))
    shared = joined(fake_lab, keep=True)
    for _ in range(2):
        with shared.turn():
            active.append(tests)
            with shared.turn():
                record = (shared._folder / "before").read_bytes()
            assert active == [users, tests]
        assert active == [users]
    (shared._folder / "before").write_bytes(record)
    active.append(tests)
    shared.leave()
    assert active == [users]


def test_the_watchdog_gets_the_same_copy_of_the_lab_and_outlives_ctrl_c(fake_lab, monkeypatch):
    started = {}
    monkeypatch.setattr(
        sharing.subprocess, "Popen", lambda argv, **options: started.update(options, argv=argv)
    )
    joined(fake_lab).leave()
    *_, config, state_dir, name, folder, _ = started["argv"]
    assert (config, state_dir, name) == (fake_lab.config, fake_lab.state_dir, "lab")
    assert (started["start_new_session"], folder.stat().st_mode & 0o777) == (True, 0o700)
