"""The state of the first release with each old form is migrated, also after a kill, and nothing runs again."""

import json
import secrets
import shutil

import pytest

from forge.state.migrations import VERSION
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.forge.kit.runtime_labs import write_lab

pytestmark = pytest.mark.slow

SEED = {"type": "exec", "command": ["sh", "-c", "echo seeded >>runs"]}
NOTE = {"type": "template-file", "source": "note.txt", "target": ".forge/runtime/note.txt"}


@pytest.fixture
def forge(tmp_path):
    folder = tmp_path / f"old-{secrets.token_hex(3)}"
    folder.mkdir()
    (folder / "note.txt").write_text("text")
    forge = ForkedForge(folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")})
    yield forge
    if folder.exists():
        forge("down")


def bring_up(forge, version, *steps):
    clusters = [{"name": "east", "stacks": ["app"]}]
    write_lab(forge.folder, clusters=clusters, stacks={"app": {"steps": list(steps)}})
    run_released(forge, version, "up")


def stored(forge):
    return json.loads((forge.folder / ".forge/state.json").read_text())


@pytest.mark.parametrize("version", ["0.1.0", pytest.param("0.3.0", marks=pytest.mark.long), "0.12.0"])
def test_a_killed_migration_is_finished_by_the_next_up(forge, version):
    bring_up(forge, version, SEED, NOTE)
    cluster = stored(forge)["resources"]["cluster/east"]["id"]
    assert forge.killed_at(1, "stop")
    forge("stop")
    assert (stored(forge)["version"], stored(forge)["root"]) == (VERSION, str(forge.folder))
    assert "mayHaveOldHash" in stored(forge)["resources"]["step/east/app/01-exec"]

    assert forge.killed_at(1, "up")
    forge("up")
    migrated = stored(forge)
    assert "mayHaveOldHash" not in json.dumps(migrated)
    assert migrated["resources"]["cluster/east"]["id"] == cluster
    assert migrated["resources"]["step/east/app/02-template-file"]["outputs"] == [["file", NOTE["target"]]]

    assert forge.data("up")["plan"]["changes"] == []
    assert stored(forge) == migrated
    assert (forge.folder / "runs").read_text() == "seeded\n"


def test_a_copy_of_a_lab_that_recorded_no_folder_does_not_own_the_original(forge, tmp_path):
    bring_up(forge, "0.3.0", SEED)
    copy = ForkedForge(tmp_path / "copy", forge.env)
    shutil.copytree(forge.folder, copy.folder, ignore=shutil.ignore_patterns("runtime", "clusters"))
    assert "FG0878" in copy("down", check=None).stderr
    assert "cluster/east" in stored(forge)["resources"]


def test_an_undo_that_recorded_no_folder_follows_a_move(forge, tmp_path):
    bring_up(forge, "0.3.0", SEED | {"undo": ["touch", f"{forge.folder}/undone"]})
    moved = ForkedForge(forge.folder.rename(tmp_path / "moved"), forge.env)
    moved("down")
    assert (moved.folder / "undone").exists()
