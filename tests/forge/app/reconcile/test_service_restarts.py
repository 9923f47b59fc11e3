"""A service is replaced when its image changes, or a volume that opts in."""

import time

import pytest

from forge.app.status import status
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


@pytest.fixture
def lab(tmp_path):
    lab = FakeLab(tmp_path)
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/app.ini").write_text("a")
    service = "name: %s, args: [sleep], volumes: [{source: conf, target: /conf, restartOnChange: %s}]"
    lab.write(file(service % ("cold", "true"), service % ("hot", "false")))
    lab.up()
    return lab


def replaced_by_up(lab):
    before = {thing.id for thing in lab.machine.containers.values()}
    assert lab.up()[1].is_complete
    assert lab.up()[0].is_empty
    return {thing.key.name for thing in lab.machine.containers.values() if thing.id not in before}


def test_an_image_built_outside_forge_replaces_running_and_stopped_services(lab):
    lab.machine.image_ids["app:1"] = "sha256:new"
    lab.machine.containers["lab-hot"].stopped = True
    assert "image app:1 changed after it started" in lab.plan()
    drift = {row.key.name: row.drift for row in status(lab.lab, lab.notes.append, lab.request).rows}
    assert drift["cold"] == ("image app:1 changed after it started",)
    assert replaced_by_up(lab) == {"cold", "hot"}


@pytest.mark.parametrize("edit", [lambda path: path.write_text("b"), lambda path: path.unlink()])
def test_a_changed_volume_replaces_only_the_service_that_opts_in(lab, edit):
    time.sleep(0.02)  # file times advance once per kernel tick
    edit(lab.folder / "conf/app.ini")
    assert replaced_by_up(lab) == {"cold"}
