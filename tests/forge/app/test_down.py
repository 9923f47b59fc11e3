"""`down` keeps the user's files in the state directory."""

from dataclasses import replace
from pathlib import Path

import pytest

from forge.app import down as down_case
from forge.app import up as up_case
from forge.app.state_cleanup import delete_state
from forge.state.overrides import OVERRIDES_FILE
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


def test_user_files_in_the_state_directory_are_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(file("name: web, args: [serve]"))
    lab = replace(fake.lab, state_dir=fake.folder)
    others = {
        ".gitignore": "*.pyc\n",
        "secrets/key": "k",
        "cache/x": "c",
        "evidence/photo.png": "p",
        "runtime/mine/tls.key": "t",
    }
    for name, text in others.items():
        (fake.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (fake.folder / name).write_text(text)
    up_case.up(lab, fake.listener, fake.cancel, fake.request)
    (fake.folder / "runtime" / "web").mkdir()
    (fake.folder / "runtime" / "web" / "data").write_text("made while it was up")
    down_case.down(lab, fake.listener, fake.cancel, request=fake.request)
    left = {str(p.relative_to(fake.folder)): p.read_text() for p in fake.folder.rglob("*") if p.is_file()}
    left.pop("forge.yaml")
    assert left == others


def test_a_state_directory_with_only_forge_files_is_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(file("name: web, args: [serve]"))
    fake.up()
    write_files(fake.folder / ".forge/cache", {"start-of-web.json": "{}", "files-1.json": "{}"})
    fake.down()
    assert [p.name for p in fake.folder.iterdir()] == ["forge.yaml"]


def test_git_ignores_whatever_stays_in_the_state_directory(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(file("name: web, args: [serve]"))
    lab.up()
    write_files(tmp_path / ".forge", {"dump.sql": ""})
    lab.down()
    assert sorted(path.name for path in (tmp_path / ".forge").iterdir()) == [".gitignore", "dump.sql"]


def test_a_full_disk_does_not_block_removal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The lab's own logs may have filled the disk."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    lab = FakeLab(tmp_path / "lab")
    lab.write(file("name: web, args: [serve]"))
    lab.up()
    (lab.folder / ".forge" / ".state.json.tmp").mkdir()  # where the next state would be written
    outcome = lab.down()
    assert outcome is not None
    assert outcome.is_complete
    assert not lab.machine.containers
    assert lab.lab.store.read() is None


@pytest.mark.parametrize("has_kept_data", [False, True])
def test_a_password_from_set_stays_with_its_data_and_out_of_git(tmp_path, has_kept_data):
    lab = FakeLab(tmp_path)
    lab.write(file("name: web, args: [serve]"))
    lab.up()
    store = lab.lab.store
    write_files(store.directory, {OVERRIDES_FILE: '{"inputs": {"PASSWORD": "x"}}'})
    delete_state(store, (), has_kept_data=has_kept_data)
    assert [(store.directory / name).exists() for name in (OVERRIDES_FILE, ".gitignore")] == [
        has_kept_data
    ] * 2
