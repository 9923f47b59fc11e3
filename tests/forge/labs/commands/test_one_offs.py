"""`run`, `exec` and `test --service` do not pass after a signal, beside a fault, or on an outdated job."""

import os
import signal
import subprocess
import sys

import pytest

from tests.forge.kit.compose import BOX, HEAD, DockerLab, box_image, write_files
from tests.forge.kit.praxis_forge import read_until
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.slow

SERVICES = """
spec:
  images: [{name: "%(box)s", process: [env]}]
  services:
    - {name: db, %(server)s}
    - {name: web, %(server)s}
    - {name: cache, %(server)s}
    - name: migrate
      image: "%(box)s"
      job: true
      args: [sh, -c, 'echo ran >"$0"/report', /migrations]
      volumes: [{source: migrations, target: /migrations}]
    - name: tests
      image: "%(box)s"
      network: environment
      autoStart: false
      args: ["true"]
      dependsOn: [{name: migrate, condition: completed}]
"""
SERVER = f'image: "{BOX}", args: [sleep, "600"], stopGracePeriod: 1s, network: environment'
EXITS_CLEANLY = "trap 'echo got a signal; sleep 0.5; echo saved; exit 0' TERM INT; echo begun; sleep 60 >/dev/null 2>&1 & wait"
ON_DOCKER_IN_LONG_RUNS = pytest.mark.parametrize(
    "lab", ["embedded", pytest.param("docker", marks=[pytest.mark.docker, pytest.mark.long])], indirect=True
)


@pytest.fixture(scope="module", params=["embedded", pytest.param("docker", marks=pytest.mark.docker)])
def lab(request, tmp_path_factory):
    home = tmp_path_factory.mktemp("one-offs")
    env = {"FORGE_RUNTIME": request.param, "XDG_STATE_HOME": str(home / "xdg"), "FORGE_MIN_UPTIME": "0.1"}
    if request.param == "docker":
        docker = request.getfixturevalue("docker")
        box_image(docker)
        env |= docker.environ()
    lab = DockerLab(home / new_name(), env, 240)
    text = HEAD % lab.folder.name + SERVICES % {"box": BOX, "server": SERVER}
    write_files(lab.folder, {"forge.yaml": text, "migrations/1.sql": ""})
    lab("up")
    yield lab
    lab("down", "--timeout=0")


@pytest.mark.parametrize(
    ("command", "number"),
    [
        ("exec", signal.SIGTERM),
        ("run", signal.SIGTERM),
        pytest.param("exec", signal.SIGINT, marks=pytest.mark.long),
        pytest.param("run", signal.SIGINT, marks=pytest.mark.long),
    ],
)
def test_a_command_that_a_signal_cuts_short_does_not_exit_with_0(lab, command, number):
    argv = [sys.executable, "-m", "forge", command, "db", "sh", "-c", EXITS_CLEANLY]
    with subprocess.Popen(
        argv,
        cwd=lab.folder,
        env=lab.environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as forge:
        read_until(forge.stdout, "begun")
        os.kill(forge.pid, number)
        assert forge.wait() == 128 + number
        if command == "run":
            assert forge.stdout.read() == "got a signal\nsaved\n"


@ON_DOCKER_IN_LONG_RUNS
def test_a_one_off_is_refused_during_a_network_fault_that_it_would_escape(lab):
    lab("fault", "partition", "db", "--peer", "web")
    try:
        assert "FG0960" in lab("run", "--rm", "web", "true", check=2).stderr
        lab("run", "--rm", "cache", "true")
        lab("fault", "partition", "db")
        assert "exec SERVICE COMMAND" in lab("test", "--service=tests", check=2).stderr
    finally:
        lab("fault", "restore", "--all")
    lab("run", "--rm", "web", "true")


@ON_DOCKER_IN_LONG_RUNS
def test_a_job_whose_mounted_files_have_changed_is_named_until_it_runs_again(lab):
    write_files(lab.folder, {"migrations/.1.sql.swp": "", "migrations/app.sqlite3": ""})
    assert "migrate" not in lab("run", "--rm", "tests").stderr
    write_files(lab.folder, {"migrations/2.sql": ""})
    for line in ("run --rm tests", "test --ignore-edits --service tests", "up tests"):
        assert "have changed: 2.sql; list those that it must run for" in lab(*line.split()).stderr
    assert "FG0945" in lab("test", "--", "true", check=6).stderr
    assert "migrate" not in lab("up", "web").stderr
    lab("service", "start", "migrate")
    assert "have changed" not in lab("run", "--rm", "tests").stderr
