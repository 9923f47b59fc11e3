"""A command that is meant for another Compose project changes nothing in the lab that is up."""

import os

import pytest

from forge.app import down, one_offs, up
from forge.app.lab import LabOptions, find
from forge.app.retention import Retention
from forge.cli.main import run
from forge.errors import UsageError
from forge.plan.compose.compose_project import require_declared_owners
from forge.plan.values import Key
from tests.forge.kit.fake_lab import HEAD, FakeLab

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")

# As for Compose, the variable wins over the name in the file.
_COMPOSE = """#!/bin/sh
echo "{\\"name\\": \\"${COMPOSE_PROJECT_NAME:-$(cut -c7- compose.yaml)}\\"," '"services": {"db": {"image": "app:1"}}}'
"""
COMMANDS = {
    "up": FakeLab.up,
    "up db": lambda fake: up.up(fake.lab, fake.listener, fake.cancel, fake.request, "up SERVICE"),
    "test": lambda fake: up.up(fake.lab, fake.listener, fake.cancel, fake.request, "test"),
    "run": lambda fake: one_offs.start_needs(fake.lab, "db", fake.listener, fake.cancel, fake.request),
    "down": FakeLab.down,
    "down db": lambda fake: down.remove_services(fake.lab, ["db"], fake.listener, fake.cancel),
    "down -v": lambda fake: down.down(
        fake.lab, fake.listener, fake.cancel, request=fake.request, retention=Retention(deletes_declared=True)
    ),
}


@pytest.fixture
def fake(tmp_path, monkeypatch):
    (tmp_path / "docker").write_text(_COMPOSE)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(HEAD + "include: [compose.yaml]\n")
    (fake.folder / "compose.yaml").write_text("name: shop")
    fake.up()
    return fake


@pytest.mark.parametrize("command", COMMANDS)
def test_another_project_in_the_shell_is_refused(fake, monkeypatch, command):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "ci")
    with pytest.raises(UsageError, match="up as the Compose project 'shop'") as caught:
        COMMANDS[command](fake)
    assert "--name ci" in caught.value.hint
    assert fake.running() == {"db"}


@pytest.mark.parametrize(
    ("line", "code"), [("exec db true", 2), ("stop", 2), ("restart db", 2), ("config validate", 0)]
)
def test_every_command_tells_that_the_shell_names_another_project(fake, monkeypatch, capsys, line, code):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "ci")
    assert run(["--config", str(fake.folder), *line.split()]) == code
    assert "this command means 'ci'" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["shop", ""])
def test_the_labs_own_project_in_the_shell_changes_nothing(fake, monkeypatch, name):
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", name)
    assert fake.up()[0].is_empty
    fake.down()
    assert fake.running() == set()


def test_a_lab_that_is_down_comes_up_as_any_project(fake, monkeypatch):
    fake.down()
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "ci")
    fake.up()
    assert fake.running() == {"db"}
    monkeypatch.delenv("COMPOSE_PROJECT_NAME")
    fake.down()
    assert fake.running() == set()


def test_the_name_flag_wins_over_the_variable(fake, monkeypatch):
    named = find(LabOptions(config=fake.folder, name="second"))
    up.up(named, fake.listener, fake.cancel, fake.request)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "ci")
    down.down(named, fake.listener, fake.cancel, request=fake.request)
    assert named.store.read() is None
    assert fake.running() == {"db"}


def test_after_the_files_name_another_project_only_up_and_down_act(fake):
    (fake.folder / "compose.yaml").write_text("name: store")
    for command in ("run", "down db", "down -v"):
        with pytest.raises(UsageError, match="this command means 'store'"):
            COMMANDS[command](fake)
    fake.up()
    fake.down()
    assert fake.running() == set()


def test_down_with_volumes_refuses_the_file_variable(fake, monkeypatch):
    monkeypatch.setenv("COMPOSE_FILE", "other.yaml")
    with pytest.raises(UsageError, match="COMPOSE_FILE"):
        COMMANDS["down -v"](fake)
    assert fake.running() == {"db"}


def test_only_an_anonymous_volume_needs_its_service_in_the_chosen_files():
    require_declared_owners(
        [Key("volume", "db/scratch"), Key("volume", "data"), Key("service", "web")], {"db"}
    )
    with pytest.raises(UsageError, match="lack the service 'web'"):
        require_declared_owners([Key("volume", "web/scratch")], {"db"})
