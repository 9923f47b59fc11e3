"""The redis-sentinel template's own tests, run as a user does, on both runtimes."""

import json
import os
import secrets
import shutil
from pathlib import Path

import pytest

from forge.app.templates import template_files, write_new_files
from tests.kit import user_pytest
from tests.kit.guides import blocks
from tests.kit.images import import_tree, library_files, tar
from tests.kit.praxis_forge import Forge, processes_left

WITHOUT_PRIVILEGES = ("setpriv", "--bounding-set=-all", "--inh-caps=-all", "--securebits=+noroot")


@pytest.fixture
def folder(tmp_path):
    write_new_files(template_files("redis-sentinel", tmp_path / "forge.yaml"), force=False)
    return tmp_path


def check(folder, env):
    env = env | {"XDG_STATE_HOME": str(folder / "xdg"), "FORGE_NAME": f"r{secrets.token_hex(4)}"}
    _, cases = user_pytest.run_pytest(Forge(folder, env, timeout_s=600))
    assert len(cases) == 2
    report = folder / "forge-report" / "lost-writes"
    assert " lost</text>" in (report / "timeline.html").read_text()
    *writes, last_read = json.loads((report / "history-1.json").read_text())
    assert {entry["value"] for entry in writes if entry["type"] == "ok"} > set(last_read["value"])
    assert processes_left(folder) == {}


@pytest.mark.long
@pytest.mark.needs("redis-server", "setpriv")
def test_on_embedded_without_privileges(folder, monkeypatch):
    if os.geteuid() == 0:
        monkeypatch.setattr(user_pytest, "COMMAND", (*WITHOUT_PRIVILEGES, *user_pytest.COMMAND))
    check(folder, {"FORGE_RUNTIME": "embedded"})


@pytest.mark.long
@pytest.mark.docker
@pytest.mark.needs("redis-server", "tc")
def test_on_docker_with_an_image_that_has_no_tc(folder, docker):
    files = {f"/bin/{name}": Path(shutil.which(name)) for name in ("sh", "redis-server")}
    import_tree(docker, "redis:7.2", tar(files | library_files(files.values())), "WORKDIR /tmp")
    check(folder, {"FORGE_RUNTIME": "docker", **docker.environ()})


def test_the_guide_quotes_the_template(folder):
    example = (folder / "test_sentinel.py").read_text()
    (quoted,) = (
        block for block in blocks("docs/guides/forge/histories.md", "python") if "write_across" in block
    )
    assert all(function in example for function in quoted.split("\n\n\n"))
