"""Services without an image run in the lab's folder, which stays the user's."""

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow


@pytest.fixture
def forge(tmp_path):
    (tmp_path / "lab").mkdir()
    env = {"DOCKER_HOST": f"unix://{tmp_path}/none", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    forge = ForkedForge(tmp_path / "lab", env)
    yield forge
    forge("down", "--force")


def test_what_commands_write_outlives_a_replacement_and_down(forge):
    (forge.folder / "sub").mkdir()
    (forge.folder / "job").write_text('#!/bin/sh\necho "$1" >>runs\n')
    (forge.folder / "job").chmod(0o755)
    for word in ("one", "two"):
        first = {"name": "a", "command": f"./job {word}", "volumes": [f"data:{forge.folder.parent}"]}
        second = {"name": "b", "command": f"../job {word}", "workingDir": "sub"}
        ended = {"condition": "completed"}
        last = {"name": "c", "command": ["sleep", 600], "dependsOn": {"a": ended, "b": ended}}
        write_lab(forge.folder, services=[first, second, last], volumes=[{"name": "data"}])
        forge("up")
    forge("down", "--force")
    assert (forge.folder / "runs").read_text() == (forge.folder / "sub/runs").read_text() == "one\ntwo\n"


def test_the_runtime_is_embedded_or_refused(forge):
    write_lab(forge.folder, services=[{"name": "a", "command": "sleep 600"}])
    assert "embedded (service a has no image)" in forge("plan").stderr
    assert "FG0128" in forge("plan", "--runtime", "docker", check=2).stderr


def test_a_procfile_is_swept_and_its_folder_is_kept(forge, tmp_path):
    port = free_port()
    (forge.folder / ".env").write_text(f"PORT={port}\nWORD=hello\n")
    (forge.folder / "Procfile").write_text(
        "web: python3 -m http.server $PORT --bind $POD_IP\nrelease: echo $WORD '{{x}}' >page\n"
    )
    forge("config", "init")
    flags = ("kill:web", "--expect", "web", "--hold", "1s", "--report", str(tmp_path / "report"))
    done = forge("fault", "sweep", "--url", f"http://127.0.0.1:{port}/page", *flags)
    assert f"web can write {forge.folder}" in done.stderr
    assert (forge.folder / "page").read_text() == "hello {{x}}\n"


def test_a_procfiles_program_can_save_its_data_at_down(forge):
    (forge.folder / "db").write_text("trap 'touch saved; exit' TERM; touch ready; sleep 600 & wait")
    (forge.folder / "Procfile").write_text("db: cd . && A=b sh db\n")
    forge("config", "init")
    forge("up")
    eventually((forge.folder / "ready").exists)
    forge("down")
    assert (forge.folder / "saved").exists()


def test_a_misspelt_program_is_named_after_it_has_replaced_the_right_one(forge):
    write_lab(forge.folder, services=[{"name": "a", "command": "sleep 600"}])
    forge("up")
    write_lab(forge.folder, services=[{"name": "a", "command": "slep 600"}])
    said = forge("up", check=1).stderr
    assert "'slep' was not found" in said
    assert "nothing was changed" not in said
