"""A lab's folder is moved, copied or replaced."""

import json
import shutil
from dataclasses import replace

import pytest

from forge.app import environments
from forge.errors import NotOurs, UsageError
from forge.plan.reports.environments import EnvironmentStatus
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.slow

TEXT = file("name: web, args: [serve], volumes: ['rows:/data']") + (
    "  volumes: [{name: rows, keep: true}]\n  secrets: [{name: password}]\n"
)


@pytest.fixture(params=["now", "an earlier release"])
def lab(request, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-engine")
    made = FakeLab(tmp_path / "work" / "shop")
    made.write(TEXT)
    made.up()
    if request.param != "now":
        state = made.lab.store.path
        stored = {k: v for k, v in json.loads(state.read_text()).items() if k not in ("home", "root", "file")}
        state.write_text(json.dumps(stored | {"version": 3}))
    return made


def move(lab, target):
    target.parent.mkdir(parents=True, exist_ok=True)
    return replace(lab, folder=lab.folder.rename(target))


@pytest.mark.parametrize("target", ["work/renamed", "far/away/shop"])
def test_gc_leaves_a_moved_lab_until_its_folder_is_deleted(lab, tmp_path, target):
    moved = move(lab, tmp_path / target)
    assert environments.remove_orphans(print) == ()
    assert [line.state for line in environments.environments(print)] == [EnvironmentStatus.MOVED]
    shutil.rmtree(moved.folder)
    assert len(environments.remove_orphans(print)) == 1


@pytest.mark.parametrize(("target", "is_inside"), [("work/renamed", False), ("far/away/shop", True)])
def test_gc_finds_a_lab_that_was_moved_by_copying(lab, tmp_path, monkeypatch, target, is_inside):
    """As `mv` does between file systems."""
    shutil.copytree(lab.folder, tmp_path / target)
    shutil.rmtree(lab.folder)
    monkeypatch.chdir(tmp_path / target if is_inside else "/")
    assert environments.remove_orphans(print) == ()
    assert environments.environments(print)[0].state_dir == str(tmp_path / target / ".forge")


def test_a_moved_lab_is_refused_until_it_is_back(lab, tmp_path):
    moved = move(lab, tmp_path / "renamed")
    with pytest.raises(UsageError, match=r"FG0877.*work/shop.*renamed"):
        moved.up()
    assert move(moved, lab.folder).plan() == ""


def test_down_works_in_a_moved_lab_and_keeps_the_password_of_kept_data(lab, tmp_path):
    password = (lab.folder / ".forge/secrets/password/value").read_bytes()
    moved = move(lab, tmp_path / "renamed")
    assert moved.down().is_complete
    assert moved.running() == set()
    assert (moved.folder / ".forge/.gitignore").exists()
    assert moved.up()[1].is_complete
    assert (moved.folder / ".forge/secrets/password/value").read_bytes() == password


def test_a_copy_cannot_touch_the_original(lab, tmp_path):
    copy = replace(lab, folder=shutil.copytree(lab.folder, tmp_path / "copy"))
    for command in (copy.down, copy.up, copy.plan):
        with pytest.raises(UsageError, match=r"FG0878.*work/shop"):
            command()
    assert lab.running() == {"web"}


def test_a_copy_is_no_heir_of_a_lab_that_has_moved(lab, tmp_path):
    copy = replace(lab, folder=shutil.copytree(lab.folder, tmp_path / "work" / "backup"))
    moved = move(lab, tmp_path / "work" / "renamed")
    assert environments.environments(print)[0].state_dir == str(moved.folder / ".forge")
    with pytest.raises(UsageError, match=r"FG0878.*has moved"):
        copy.down()
    assert moved.running() == {"web"}


def test_a_new_lab_at_the_old_path_does_not_inherit_the_moved_one(lab, tmp_path):
    move(lab, tmp_path / "far" / "away")
    lab.write(TEXT)
    assert lab.down() is None
    with pytest.raises(NotOurs):
        lab.up()
    assert lab.running() == {"web"}
