"""Services without an image run in the lab's folder, which stays the user's."""

import ctypes
import socket
import sys

import httpx
import pytest

from forge.api import open_lab
from forge.embedded.process.kernel import linux, procfs
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.processes import is_gone
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

PR_SET_CHILD_SUBREAPER = 36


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


POOL = """
import os, signal, time
stopping, stop = os.pipe()
if os.fork() == 0:
    os.read(stopping, 1)
    time.sleep(0.3)
    open("finished", "w")
else:
    signal.signal(signal.SIGTERM, lambda *_: os.write(stop, b"x"))
    open("begun", "w")
    os.wait()
"""


@pytest.mark.parametrize(
    "command",
    [["stop"], ["down"], pytest.param(["service", "stop", "db", "deaf", "pool"], marks=pytest.mark.long)],
)
def test_a_wrapped_server_saves_and_a_pool_finishes_and_a_kill_is_reported(forge, command):
    (forge.folder / "db").write_text(
        "trap 'sleep 0.2; touch saved; exit' USR1; touch ready; sleep 600 & wait"
    )
    (forge.folder / "deaf").write_text("trap '' TERM; echo $$ >pid; touch waits; exec sleep 600")
    db = {"name": "db", "command": "sh -c 'setsid sh db & wait'", "stopSignal": "SIGUSR1"}
    deaf = {"name": "deaf", "command": "sh -c 'sh deaf & wait'", "stopGracePeriod": "1s"}
    (forge.folder / "pool").write_text(POOL)
    pool = {"name": "pool", "command": ["sh", "-c", f"trap : TERM; {sys.executable} -IS pool; exit"]}
    write_lab(forge.folder, services=[db, deaf, pool])
    forge("up")
    eventually(lambda: all((forge.folder / name).exists() for name in ("ready", "waits", "begun")))
    said = forge(*command).stderr
    assert "service/deaf was killed with SIGKILL after 1 s" in said
    assert said.count("stopGracePeriod") == 1
    assert (forge.folder / "finished").exists()
    assert (forge.folder / "saved").exists()
    assert is_gone(int((forge.folder / "pid").read_text()))


@pytest.mark.long
def test_logs_takes_the_name_of_replicas_and_restarts_have_a_limit(forge):
    services = [{"name": name, "command": f"echo I am {name}", "job": True} for name in ("a-1", "a-2", "a-b")]
    failing = {
        "name": "b",
        "command": "sh -c 'echo >>runs; exit 1'",
        "restart": "on-failure",
        "maxRestarts": 2,
    }
    write_lab(forge.folder, services=[*services, failing | {"job": True}])
    forge("up", check=6)
    assert (forge.folder / "runs").read_text() == "\n" * 3
    for command in (["logs"], ["service", "logs"]):
        assert sorted(line.split()[-1] for line in forge(*command, "a").stdout.splitlines()) == ["a-1", "a-2"]


def test_up_waits_for_a_published_port_and_prints_where_each_line_listens(forge):
    published, other = free_port(), free_port()
    serve = f"{sys.executable} -m http.server -b 127.0.0.1"
    (forge.folder / ".env").write_text(f"PORT={published}\n")
    (forge.folder / "Procfile").write_text(
        f"web: sleep 1; {serve} $PORT\ndb: sleep 1; {serve} {other}\nrelease: {connect(other)}\n"
    )
    forge("config", "init")
    said = forge("up").stdout
    assert httpx.get(f"http://127.0.0.1:{published}").is_success
    assert f"db   127.0.0.1:{other} -> {other}" in said
    assert f"127.0.0.1:{other}" in forge("status").stdout
    assert forge("service", "port", "db").stdout == f"127.0.0.1:{other}\n"


def test_a_late_server_keeps_its_address_and_only_requests_to_that_count(forge):
    with socket.create_server(("127.0.0.1", 0)) as outsider:
        port = outsider.getsockname()[1]
        line = f"until [ -e go ]; do sleep 0.1; done; {sys.executable} -m http.server $PORT"
        write_lab(
            forge.folder, services=[{"name": "web", "command": ["sh", "-c", line], "env": {"PORT": port}}]
        )
        forge("up")
        lab = open_lab(forge.folder / "forge.yaml")
        lab.expect_crash("web")  # as a sweep does
        lab.assert_no_crashes()

        def dial_the_outsider():
            socket.create_connection(("127.0.0.1", port)).close()
            outsider.accept()[0].close()
            with pytest.raises(AssertionError, match="outside the lab, and not to service web"):
                lab.assert_no_crashes()

        dial_the_outsider()
        (forge.folder / "go").touch()
        address = lab.address("web")
        assert httpx.get(f"http://{address}", trust_env=False).is_success
        lab.assert_no_crashes()
        forge("fault", "kill", "web")
        assert lab.address("web") == address
        dial_the_outsider()


def connect(port):
    return f"""{sys.executable} -ISc 'import socket; socket.create_connection(("127.0.0.1", {port}))'"""


def test_another_program_on_a_services_port_is_named_and_fails_a_lab_that_has_reached_it(forge):
    with socket.create_server(("127.0.0.1", 0)) as outsider:
        port = outsider.getsockname()[1]
        check = {"type": "tcp", "port": port, "retries": 100}
        api = {"name": "api", "command": f"{sys.executable} -m http.server {port}", "healthCheck": check}
        client = {"name": "client", "command": connect(port), "job": True}
        write_lab(forge.folder, services=[api, client | {"dependsOn": "api"}])
        assert f"holds localhost:{port} outside the lab" in forge("up").stderr
        forge("down")
        write_lab(forge.folder, services=[client])
        assert "warning" not in forge("up").stderr  # a lab may use the machine's server on purpose
        write_lab(forge.folder, services=[client, api])
        assert "service/client has connected to that program" in forge("up", check=6).stderr
        assert "service/client has connected to that program" in forge("status", check=6).stdout


@pytest.mark.long
def test_a_misspelt_program_is_named_after_it_has_replaced_the_right_one(forge):
    write_lab(forge.folder, services=[{"name": "a", "command": "sleep 600"}])
    forge("up")
    write_lab(forge.folder, services=[{"name": "a", "command": "slep 600"}])
    said = forge("up", check=1).stderr
    assert "'slep' was not found" in said
    assert "nothing was changed" not in said


@pytest.mark.long
def test_up_lets_a_job_use_all_of_its_restarts(forge):
    command = ["sh", "-c", "echo >>tries; [ $(wc -l <tries) = 7 ]"]
    job = {"name": "release", "command": command, "job": True, "restart": "on-failure", "maxRestarts": 6}
    write_lab(forge.folder, services=[job])
    forge("up")
    assert (forge.folder / "tries").read_text() == "\n" * 7


def test_a_killed_server_below_a_shell_is_reaped_by_the_supervisor(forge):
    write_lab(
        forge.folder, services=[{"name": "db", "command": ["sh", "-c", "sleep 600 & echo $! >db.pid; wait"]}]
    )
    linux.adopt_orphans()  # in this process, nothing would reap an orphan
    try:
        forge("up")
        pid = int((forge.folder / "db.pid").read_text())
        forge("fault", "kill", "db")
        eventually(lambda: procfs.start_ticks(pid) is None)
    finally:
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
