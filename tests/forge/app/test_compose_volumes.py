"""`down -v` deletes a volume only when Compose would have deleted all the data in it."""

import os

import pytest

from forge.app import down, one_offs, up
from forge.app.lab import LabOptions, find
from forge.app.retention import Retention
from forge.state.overrides import OVERRIDES_FILE
from tests.forge.kit.fake_lab import HEAD, FakeLab

pytestmark = pytest.mark.usefixtures("brief_uptime")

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
        ("dev up, ci up, ci down -v", "'dev_data'"),
        ("ci up, ci down, dev up, dev down, ci up, ci down -v", "'dev_data'"),
        ("dev up, ci up, ci down -v, dev down -v", None),
        ("dev up, ci up, dev down -v, ci down -v", None),
        ("dev up, dev down -v, ci up, ci down -v", None),
        ("dev up, ci run web, dev down -v", None),
        ("- up =prod, - down -v", None),
        ("- up =prod, prod down -v", None),
        ("- up =prod, ci down -v", "'prod_data'"),
        ("- up =prod, - down, ci down -v", "'prod_data'"),
        ("- up =prod, ci down -v, ci down -v =prod", None),
        ("- up =prod, invalid down -v", None),
        ("dev up, dev down, prod up, - forget, dev down -v", "'prod_data'"),
        ("dev up, dev down, dev up, - forget, dev down -v", None),
        ("dev up, - forget, ci down -v", UNKNOWN),
        ("dev up, - forget, ci up, ci down, ci up, ci down -v", UNKNOWN),
        ("shop up, - forget, shop down -v", None),
        ("shop up, - forget, shop up, shop down, shop down -v", None),
    ],
)
def test_a_volume_goes_once_down_v_has_meant_each_of_its_names(tmp_path, monkeypatch, history, reason):
    (tmp_path / "docker").write_text(_COMPOSE)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    fake = FakeLab(tmp_path / "lab")
    fake.write(HEAD + "include: [compose.yaml]\n")
    (fake.folder / "compose.yaml").write_text("volumes: {data: {name: '${STAGE:-dev}_data'}}")
    for line in history.split(", "):
        fake.notes.clear()
        play(fake, monkeypatch, line)
    assert bool(fake.machine.volumes) == bool(reason)
    if reason:
        assert reason in "".join(fake.notes)
