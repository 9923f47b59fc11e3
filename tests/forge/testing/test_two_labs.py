"""A second worktree, or a copy under `--name`, beside a lab that is up. The runtime is the embedded one."""

import json
import subprocess
import sys
from dataclasses import replace

import pytest
import yaml

from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.sweeps import embedded_lab
from tests.forge.kit.user_pytest import failure, run_pytest
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.slow

WEB = {"name": "web", "command": f"{sys.executable} -IS -m http.server 8000"}
WEB |= {"healthCheck": {"type": "tcp", "port": 8000, "interval": "100ms", "retries": 300}}
DIALS = """
import socket
def test_fixed(lab): socket.create_connection(("localhost", %d)).close()
def test_asked(lab): socket.create_connection(tuple(lab.address("web"))).close()
"""


def git(folder, *arguments):
    user = ("-c", "user.name=a", "-c", "user.email=a@example.test")
    subprocess.run(["git", *user, *arguments], cwd=folder, check=True, capture_output=True)


def lab_name(forge):
    return json.loads(forge("status", "-o", "json").stdout)["data"]["environment"]


def test_each_worktree_of_a_procfile_has_its_own_lab_which_keeps_its_name(tmp_path):
    env = {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    first = ForkedForge(tmp_path / new_name(), env, 240)
    second = replace(first, folder=tmp_path / new_name())
    write_files(first.folder, {"Procfile": "worker: sleep 600", "README.md": "", "tests/a.py": ""})
    first("config", "init")
    assert yaml.safe_load((first.folder / "forge.yaml").read_text())["spec"]["ignoreEdits"] == [
        "/tests",
        "/README.md",
    ]
    for command in ("init", "add .", "commit -m a", f"worktree add {second.folder}"):
        git(first.folder, *command.split())
    try:
        first("up")
        second("test", "--", "true")
        assert lab_name(first) == first.folder.name
        write_files(first.folder, {"README.md": "edited", "tests/a.py": "edited"})
        first("test", "--", "true")
    finally:
        first("down", "-v")


def test_a_copy_finds_a_taken_port_before_it_migrates_and_prints_the_line(tmp_path):
    job = {"name": "migrate", "command": ["sh", "-c", "echo ran >>runs"], "job": True}
    spec = {"services": [job, WEB | {"ports": ["127.0.0.1::8000"]}]}
    with embedded_lab(tmp_path, spec, {}) as forge:
        forge("up", "--wait")
        config = json.loads((tmp_path / "forge.yaml").read_text())
        config["spec"]["services"][1]["ports"] = [f"{forge('service', 'port', 'web').stdout.strip()}:8000"]
        (tmp_path / "forge.yaml").write_text(json.dumps(config))
        copy = ("test", "--name", new_name(), "--", "true")
        refusal = forge(*copy, check=1).stderr
        assert (tmp_path / "runs").read_text() == "ran\n"
        (line,) = yaml.safe_load(refusal[refusal.index("spec:") : refusal.index("removing the lab")])["spec"][
            "services"
        ]
        config["spec"]["services"][1] |= line
        (tmp_path / "forge.yaml").write_text(json.dumps(config))
        forge(*copy)


def test_a_test_that_dials_another_lab_of_the_project_fails(tmp_path):
    with embedded_lab(tmp_path, {"services": [WEB | {"ports": ["127.0.0.1::8000"]}]}, {}) as forge:
        forge("up", "--wait")
        port = int(forge("service", "port", "web").stdout.rpartition(":")[2])
        write_files(tmp_path, {"test_it.py": DIALS % port})
        _, cases = run_pytest(forge, "--forge-name", new_name(), code=1)
        assert "`lab.address(NAME)`" in failure(cases["test_fixed"])
        assert failure(cases["test_asked"]) == ""
        run_pytest(forge, "--ignore-edits", "-Wignore")


def test_a_failed_start_advises_nothing_for_a_lab_that_is_then_removed(tmp_path):
    with embedded_lab(
        tmp_path, {"services": [{"name": "job", "command": "false", "job": True}]}, {}
    ) as forge:
        assert "to resume" not in forge("test", "--", "true", check=6).stderr
        assert "to resume" in forge("test", "--keep", "--", "true", check=6).stderr
