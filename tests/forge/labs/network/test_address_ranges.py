"""Labs of one name, and so of one preferred address range, in different state homes."""

import secrets
import threading
from contextlib import closing

import pytest

from forge.app.lab import LabOptions, find
from forge.app.up import RunListener, up
from forge.embedded.process.network.reservation import Reservation
from forge.host.embedded import subnet_notices
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab


@pytest.fixture
def labs(tmp_path):
    name = f"r{secrets.token_hex(4)}"
    labs = []
    for folder in (tmp_path / "a", tmp_path / "b"):
        folder.mkdir()
        write_lab(folder, services=[{"name": "idle", "command": "sleep 600"}])
        labs.append(ForkedForge(folder, {"XDG_STATE_HOME": str(folder / "xdg"), "FORGE_NAME": name}))
    yield labs
    for forge in labs:
        forge("down")


def lab_of(forge):
    return find(LabOptions(forge.folder, name=forge.env["FORGE_NAME"]))


def subnet_of(forge):
    return lab_of(forge).state().allocation.subnet


@pytest.mark.slow
def test_a_lab_that_is_overtaken_after_its_plan_takes_another_range(labs, monkeypatch):
    slow, fast = labs
    monkeypatch.setenv("XDG_STATE_HOME", slow.env["XDG_STATE_HOME"])
    listener = RunListener(note=lambda _: None, plan=lambda _: fast("up"), event=lambda _: None)
    _, outcome = up(lab_of(slow), listener, threading.Event())
    assert outcome.is_complete
    assert subnet_of(slow) != subnet_of(fast)


@pytest.mark.long
def test_a_stopped_lab_keeps_its_range_and_never_shares_it(labs):
    first, second = labs
    first("up")
    first("stop")
    second("up")
    assert subnet_of(first) != subnet_of(second)
    with closing(Reservation()) as other:
        assert other.take(subnet_of(first))
        assert "FG0509" in first("start", check=1).stderr
    first("start")


def test_notices_end_with_their_lab_and_never_take_every_range(tmp_path):
    marker = tmp_path / "marker"
    marker.touch()
    for second in range(16, 126):
        subnet_notices.post(f"127.{second}.0.0/16", marker, tmp_path)
    assert len(subnet_notices.posted_subnets(tmp_path)) == 100
    marker.unlink()
    assert subnet_notices.posted_subnets(tmp_path) == []
    subnet_notices.remove_stale(tmp_path)
    assert list(tmp_path.iterdir()) == []
