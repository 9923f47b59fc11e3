"""A volume holds the data of one of Compose's names, and `down -v` deletes no other name's data."""

import json
import os
import shutil
from dataclasses import replace

import pytest

from forge.app import down, one_offs, up
from forge.app.compose_volumes import require_recorded_names
from forge.app.lab import LabOptions, find
from forge.app.retention import Retention
from forge.errors import UsageError
from forge.state.lock import host_directory
from forge.state.overrides import OVERRIDES_FILE
from tests.forge.kit.fake_lab import HEAD, FakeLab

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")

# The project is `shop`, so that stage has the name that Compose gives a volume without a `name`.
_COMPOSE = """#!/bin/sh
[ "$STAGE" != invalid ] || exit 1
cat <<END
{"name": "shop", "x-forge-variables": {"STAGE": "$STAGE"},
 "volumes": {"data": {"name": "${STAGE:-dev}_data"}}, "services": {
  "web": {"image": "app:1"},
  "db": {"image": "app:1", "volumes": [{"type": "volume", "source": "data", "target": "/data"}]}}}
END
"""
UNKNOWN = "nothing shows which of Compose's volumes"
SHARED = "dev up, - unlabel, ci share"
UNRECORDED = "dev up, - unlabel, - forget"


@pytest.fixture
def fake(tmp_path, monkeypatch):
    (tmp_path / "docker").write_text(_COMPOSE)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(HEAD + "include: [compose.yaml]\n")
    (fake.folder / "compose.yaml").write_text("volumes: {data: {name: '${STAGE:-dev}_data'}}")
    return fake


def play_all(fake, monkeypatch, history):
    """Play each line, and return what the last one has said."""
    for line in history.split(", "):
        fake.notes.clear()
        play(fake, monkeypatch, line)
    return "\n".join(fake.notes)


def play(fake, monkeypatch, line):
    """The first word is the shell's STAGE, or `-`. A last word of `=VALUE` is `--set STAGE=VALUE`."""
    line, _, value = line.partition(" =")
    stage, _, command = line.partition(" ")
    monkeypatch.setenv("STAGE", stage)
    if stage == "-":
        monkeypatch.delenv("STAGE")
    lab = find(LabOptions(config=fake.folder, inputs=(("STAGE", value),) if value else ()))
    if command == "up":
        up.up(lab, fake.listener, fake.cancel, fake.request)
    elif command == "run web":
        one_offs.start_needs(lab, "web", fake.listener, fake.cancel, fake.request)
    elif command == "run db":
        one_offs.start_needs(lab, "db", fake.listener, fake.cancel, fake.request)
    elif command == "test as it is":
        require_recorded_names(lab)
    elif command == "unlabel":  # the volume of an earlier release
        for name, volume in fake.machine.volumes.items():
            fake.machine.volumes[name] = replace(volume, compose_name="")
        shutil.rmtree(host_directory() / "kept-data")  # which wrote no record at `up`
    elif command == "share":  # 0.9.0 has used it under this name too
        saved = json.loads((lab.state_dir / OVERRIDES_FILE).read_text())
        saved["volume_names"]["data"].append(f"{stage}_data")
        (lab.state_dir / OVERRIDES_FILE).write_text(json.dumps(saved))
    elif command == "forget":
        (lab.state_dir / OVERRIDES_FILE).unlink()
    else:
        retention = Retention(deletes_declared={"down": False, "down -v": True}[command])
        down.down(lab, fake.listener, fake.cancel, request=fake.request, retention=retention)


@pytest.mark.parametrize(
    ("history", "reason"),
    [
        ("dev up, dev down -v", None),
        ("dev up, dev down, dev down -v", None),
        ("dev up, dev down, dev up, dev down -v", None),
        ("dev up, ci down -v", "'dev_data'"),
        ("dev up, dev down, ci down -v", "'dev_data'"),
        (f"{SHARED}, ci down -v", "'dev_data'"),
        (f"{SHARED}, ci down, dev up, dev down, ci up, ci down -v", "'dev_data'"),
        (f"{SHARED}, ci down -v, dev down -v", None),
        (f"{SHARED}, dev down -v, ci down -v", None),
        ("dev up, dev down -v, ci up, ci down -v", None),
        ("dev up, ci run web, dev down -v", None),
        ("- up =prod, - down -v", None),
        ("- up =prod, prod down -v", None),
        ("- up =prod, ci down -v", "'prod_data'"),
        ("- up =prod, - down, ci down -v", "'prod_data'"),
        ("- up =prod, ci down -v, ci down -v =prod", None),
        ("- up =prod, invalid down -v", None),
        (f"{SHARED}, dev down, dev up, - forget, dev down -v", "'ci_data'"),
        ("dev up, - unlabel, dev down, dev up, - forget, dev down -v", None),
        ("dev up, - forget, ci down -v", "'dev_data'"),
        ("dev up, - forget, dev down -v", None),
        (f"{UNRECORDED}, dev down -v", UNKNOWN),
        (f"{UNRECORDED}, ci up, ci down, ci up, ci down -v", UNKNOWN),
        ("shop up, - unlabel, - forget, shop down -v", None),
        ("shop up, - unlabel, - forget, shop up, shop down, shop down -v", None),
    ],
)
def test_a_volume_goes_once_down_v_has_meant_each_of_its_names(fake, monkeypatch, history, reason):
    said = play_all(fake, monkeypatch, history)
    assert bool(fake.machine.volumes) == bool(reason)
    if reason:
        assert reason in said


@pytest.mark.parametrize(
    ("history", "refused"),
    [
        ("dev up", "ci up"),
        ("dev up", "ci run db"),
        ("dev up", "- up =ci"),
        ("dev up", "ci test as it is"),
        ("dev up, dev down", "ci up"),
        ("dev up, - forget", "ci up"),
        ("dev up, ci down -v", "ci up"),
        ("dev up, - unlabel", "ci up"),
        (f"{UNRECORDED}, dev up", "ci up"),
        ("dev up, - unlabel, prod share", "ci up"),
        ("dev up, - unlabel, dev down", "ci up"),
    ],
)
def test_a_second_name_is_refused(fake, monkeypatch, history, refused):
    play_all(fake, monkeypatch, history)
    with pytest.raises(UsageError, match=r"FG0961.*'dev_data', and this command means 'ci_data'"):
        play(fake, monkeypatch, refused)
    is_shared = "share" in history or UNRECORDED in history
    assert ("shared" in play_all(fake, monkeypatch, "dev up, dev test as it is, dev up")) == is_shared


@pytest.mark.parametrize(
    ("history", "is_warned"),
    [
        (f"{SHARED}, dev up", True),
        (f"{UNRECORDED}, dev up, dev up", True),
        (f"{UNRECORDED}, shop up", True),
        (f"{UNRECORDED}, shop up, shop up", False),
    ],
)
def test_a_released_volume_with_several_names_or_none_stays_shared(fake, monkeypatch, history, is_warned):
    assert ("stays shared" in play_all(fake, monkeypatch, history)) == is_warned
    assert len(fake.machine.volumes) == 1


def test_a_bare_down_v_first_says_which_flags_it_uses_and_what_it_deletes(fake, monkeypatch):
    said = play_all(fake, monkeypatch, "- up =prod, - down -v")
    assert said.splitlines()[0].endswith("of the last `up` (--set STAGE), and deletes volume/data")
