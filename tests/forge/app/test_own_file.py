"""A file that is given by name selects only its own lab."""

import json
import shutil

import pytest

from forge.app import down, status, stop, up
from forge.app.lab import LabOptions, find
from forge.errors import UsageError
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")

OWN = file("name: a")
OTHER = file("name: a", name="ci")


@pytest.fixture(params=["state", "only the registry"])
def fake(request, tmp_path):
    """A lab that is up. The parameter says what has recorded its file."""
    fake = FakeLab(tmp_path / "shop")
    fake.write(OWN)
    fake.up()
    if request.param != "state":
        stored = json.loads(fake.lab.store.path.read_text()) | {"version": 3}
        del stored["file"]
        fake.lab.store.path.write_text(json.dumps(stored))
    return fake


def selected(fake, edits, named):
    for name, text in edits.items():
        if text is None:
            (fake.folder / name).unlink()
        else:
            (fake.folder / name).write_text(text)
    return find(LabOptions(named and fake.folder / named), fake.folder)


@pytest.mark.parametrize(
    "edits",
    [
        pytest.param({"ci.yaml": OTHER}, id="another lab's"),
        pytest.param({}, id="mistyped"),
        pytest.param({"ci.yaml": "services: {}"}, id="no lab file"),
        pytest.param({"ci.yaml": "["}, id="broken"),
        pytest.param({"ci.yaml": OTHER, "forge.yaml": None}, id="another lab's, and the own one is gone"),
        pytest.param(
            {"ci.yaml": OTHER, ".forge/state.json": None}, id="another lab's, and the state is lost"
        ),
    ],
)
def test_any_other_file_is_refused(fake, edits):
    lab = selected(fake, edits, "ci.yaml")
    for command in (
        lambda: down.down(lab, fake.listener, fake.cancel, request=fake.request),
        lambda: up.up(lab, fake.listener, fake.cancel, fake.request),
        lambda: stop.stop(lab, print, fake.cancel, fake.request),
        lambda: status.status(lab, print, fake.request),
    ):
        with pytest.raises(UsageError, match=r"FG0405.*forge.yaml"):
            command()
    assert fake.running() == {"a"}


@pytest.mark.parametrize("is_moved", [False, True])
@pytest.mark.parametrize(
    ("edits", "named"),
    [
        pytest.param({"forge.yaml": None, "ci.yaml": OTHER}, None, id="bare"),
        pytest.param({"forge.yaml": None}, "forge.yaml", id="deleted"),
        pytest.param({"forge.yaml": "["}, "forge.yaml", id="broken"),
        pytest.param({"forge.yaml": OTHER}, "forge.yaml", id="the lab is renamed"),
        pytest.param({"forge.yaml": None, "new.yaml": OWN}, "new.yaml", id="the file is renamed"),
    ],
)
def test_down_works_whatever_became_of_the_labs_own_file(fake, edits, named, is_moved):
    if is_moved:
        fake.folder = shutil.move(fake.folder, fake.folder.with_name("moved"))
    down.down(selected(fake, edits, named), fake.listener, fake.cancel, request=fake.request)
    assert not fake.machine.containers
