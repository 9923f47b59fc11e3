"""`ls` and `gc` find labs from any directory and recognize orphans."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from forge.app import environments as use_case
from forge.errors import UsageError
from forge.plan.reports.environments import EnvironmentStatus, EnvironmentSummary, unregistered_environments
from forge.plan.values import Owner
from forge.state import registry
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


@pytest.fixture(autouse=True)
def alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Isolate the test from the user's lab registry and container engine."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-engine")


def lab(folder: Path, name: str) -> FakeLab:
    fake = FakeLab(folder)
    fake.write(file("name: web, args: [serve]", name=name))
    fake.up()
    return fake


def found() -> list[tuple[str, EnvironmentStatus, int | None]]:
    return [(e.owner.environment, e.state, e.resources) for e in use_case.environments(print)]


@pytest.mark.slow
def test_only_running_labs_are_listed(tmp_path: Path) -> None:
    one, two = lab(tmp_path / "one", "one"), lab(tmp_path / "two", "two")
    assert found() == [("one", EnvironmentStatus.UP, 2), ("two", EnvironmentStatus.UP, 2)]
    line = use_case.environments(print)[0]
    assert (line.state_dir, line.runtime, line.last) == (str(one.folder / ".forge"), "docker", "up done")
    two.down()
    assert found() == [("one", EnvironmentStatus.UP, 2)]
    one.down()
    assert found() == []
    assert list((tmp_path / "xdg" / "praxis-forge" / "environments").iterdir()) == []


@pytest.mark.slow
def test_a_lab_with_a_deleted_directory_is_an_orphan_until_gc(tmp_path: Path) -> None:
    lab(tmp_path / "one", "one")
    lab(tmp_path / "two", "two")
    shutil.rmtree(tmp_path / "one" / ".forge")
    assert found() == [("one", EnvironmentStatus.ORPHAN, None), ("two", EnvironmentStatus.UP, 2)]
    assert [line.owner.environment for line, _ in use_case.remove_orphans(print, dry_run=True)] == ["one"]
    assert len(found()) == 2
    assert [line.owner.environment for line, _ in use_case.remove_orphans(print)] == ["one"]
    assert found() == [("two", EnvironmentStatus.UP, 2)]
    assert use_case.remove_orphans(print) == ()


def test_a_lab_is_an_orphan_when_another_takes_its_directory(tmp_path: Path) -> None:
    lab(tmp_path / "one", "one")
    registry.register(replace(registry.entries()[0], environment_id="earlier"))
    assert sorted(state for _, state, _ in found()) == [EnvironmentStatus.ORPHAN, EnvironmentStatus.UP]


@pytest.mark.slow
@pytest.mark.parametrize("lost", [".forge", ".forge/state.json"])
def test_ownership_survives_state_loss(tmp_path: Path, lost: str) -> None:
    """Otherwise `up` would always reject the resources as foreign, and `down` would remove nothing."""
    fake = lab(tmp_path / "one", "one")
    before = set(fake.machine.containers)
    _lose(fake.folder / lost)
    _, outcome = fake.up()
    assert outcome.is_complete
    assert set(fake.machine.containers) == before
    _lose(fake.folder / lost)
    assert found() == [("one", EnvironmentStatus.ORPHAN if lost == ".forge" else EnvironmentStatus.UP, None)]
    fake.down()
    assert not fake.machine.containers
    assert not fake.machine.networks
    assert found() == []


@pytest.mark.slow
def test_a_rename_after_state_loss_is_refused_while_resources_exist(tmp_path: Path) -> None:
    fake = lab(tmp_path / "one", "one")
    _lose(fake.folder / ".forge")
    fake.write(file("name: web, args: [serve]", name="two"))
    with pytest.raises(UsageError, match="FG0405"):
        fake.up()
    fake.down()
    fake.up()
    assert found() == [("two", EnvironmentStatus.UP, 2)]


def _lose(path: Path) -> None:
    shutil.rmtree(path) if path.is_dir() else path.unlink()


def test_a_lab_with_corrupt_state_is_not_an_orphan(tmp_path: Path) -> None:
    fake = lab(tmp_path / "one", "one")
    (fake.folder / ".forge" / "state.json").write_text("{")
    assert found() == [("one", EnvironmentStatus.UP, None)]
    assert use_case.remove_orphans(print) == ()


@pytest.mark.parametrize("text", ["", "{", "[]", '{"environment": 1}', '{"x": "y"}'], ids=repr)
def test_an_unreadable_registry_entry_is_skipped(tmp_path: Path, text: str) -> None:
    lab(tmp_path / "one", "one")
    (tmp_path / "xdg" / "praxis-forge" / "environments" / "rubbish.json").write_text(text)
    assert [entry.environment for entry in registry.entries()] == ["one"]


def test_labs_known_only_to_the_engine_are_distinguished() -> None:
    known = Owner("mine", "1")
    lines = {"1": EnvironmentSummary(known, EnvironmentStatus.UP)}
    engine = {Owner("z", "3"): 2, known: 5, Owner("a", "2"): 1}
    assert [
        (e.owner.environment, e.state, e.on_engine) for e in unregistered_environments(lines, engine)
    ] == [
        ("a", EnvironmentStatus.UNKNOWN, 1),
        ("z", EnvironmentStatus.UNKNOWN, 2),
    ]
