"""No service starts on another running lab's data, however the plan starts it."""

from dataclasses import replace

import pytest

from forge.errors import UsageError
from forge.plan.data_safety.folders import FolderWriter
from forge.plan.values import Owner
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import FakeLab, file

DB = "name: db, job: false, volumes: ['./files:/srv']"


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("FORGE_MIN_UPTIME", "0.000001")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    made = FakeLab(tmp_path / "lab")
    made.write(file(DB))
    write_files(made.folder, {"files/notes": ""})
    return made


def other_writes(lab, /, source="files", **fields):
    writer = FolderWriter("container other-db", str(lab.folder / source), "/srv", lab=Owner("other", "1"))
    lab.machine.folder_writers = [replace(writer, **fields)]


@pytest.mark.parametrize("verb", ["create", "start", "replace"])
def test_each_kind_of_start_is_refused(lab, verb):
    if verb != "create":
        lab.up()
    other_writes(lab, is_at_volume=True)
    if verb == "start":
        assert lab.up()[1].is_complete  # while it runs, nothing starts
        lab.machine.containers["lab-db"].has_exited = True
    elif verb == "replace":
        lab.write(file(f"{DB}, env: {{A: b}}"))
    changes = []
    lab.machine.before = changes.append
    with pytest.raises(UsageError, match=r"FG0843.*the running lab other is using files"):
        lab.up()
    assert changes == []


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        pytest.param("PG_VERSION", {}, id="a database's file"),
        pytest.param("PG_VERSION", {"source": "."}, id="the same, below the other's folder"),
        pytest.param("notes", {"target": "/data"}, id="a path for data"),
        pytest.param("notes", {"project": "shop", "lab": None}, id="any folder of the Compose project"),
    ],
)
def test_data_is_shared_only_on_request(lab, name, fields):
    write_files(lab.folder, {f"files/{name}": ""})
    other_writes(lab, **fields)
    with pytest.raises(UsageError, match="FG0843") as refusal:
        lab.up()
    assert ("sharedFolders" in refusal.value.hint) == ("project" in fields)
    lab.write(file(DB) + "  sharedFolders: [./files]\n")
    assert (lab.up()[1].is_complete, lab.notes) == (True, [])


@pytest.mark.parametrize(("source", "warnings"), [("files", 1), ("elsewhere", 0)])
def test_copies_share_other_folders_with_one_warning(lab, source, warnings):
    lab.write(file(DB, DB.replace("db", "web")))
    other_writes(lab, source)
    assert lab.up()[1].is_complete
    assert ["lab other can write files too" in note for note in lab.notes] == [True] * warnings


def test_a_labs_own_services_share_their_data(lab):
    lab.up()
    other_writes(lab, is_at_volume=True, lab=lab.lab.state().owner)
    lab.write(file(DB, DB.replace("db", "backup")))
    assert lab.up()[1].is_complete
