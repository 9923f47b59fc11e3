"""What only the embedded runtime has to do for listeners on 0.0.0.0. See also contract/test_names.py."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from forge.borrowed_ports import is_borrowed
from forge.errors import ForgeError
from tests.forge.kit.embedded_node import fetch
from tests.forge.kit.processes import is_gone
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

SERVER = f"{sys.executable} -m http.server"
HIDDEN_SERVER = (
    f"{sys.executable} -c 'import ctypes, runpy; ctypes.CDLL(None).prctl(4, 0);"  # PR_SET_DUMPABLE
    """ runpy.run_module("http.server", run_name="__main__")'"""
)


def service(name, script, port, check="tcp", **settings):
    return {
        "name": name,
        "image": "python:3",
        "network": "environment",
        "args": ["sh", "-c", script],
        "healthCheck": {"type": check, "port": port, "interval": "200ms", "retries": 300},
        **settings,
    }


@pytest.fixture
def up(request, tmp_path):
    def up(*services):
        write_lab(tmp_path, images=[{"name": "python:3", "process": []}], services=services)
        with running_lab(request, "embedded", tmp_path, None) as lab:
            return lab.status()

    return up


@pytest.fixture
def start(request, tmp_path):
    def start(*services):
        folder = Path(tempfile.mkdtemp(dir=tmp_path))
        write_lab(folder, images=[{"name": "python:3", "process": []}], services=services)
        return running_lab(request, "embedded", folder, None)

    return start


def web(name, port, flags="", **settings):
    """A service whose home page is its name."""
    return service(name, f"printf {name} >index.html; exec {SERVER} {port} {flags}", port, **settings)


def idle(name, **settings):
    return {"name": name, "command": "sleep 600", **settings}


def get(port, timeout_s=60):
    script = f"import urllib.request as u; print(u.urlopen('http://localhost:{port}', timeout={timeout_s}).read().decode())"
    return [sys.executable, "-IS", "-c", script]


@pytest.mark.long
@pytest.mark.parametrize(
    "script",
    [
        pytest.param(f"exec {SERVER} PORT", id="the first process"),
        pytest.param(f"(setsid {SERVER} PORT &); sleep 600", id="a daemon"),
        pytest.param(f"exec {HIDDEN_SERVER} PORT", id="a process that hides its files"),
    ],
)
def test_a_service_may_listen_on_every_address(up, script):
    port = free_port()
    assert up(service("web", script.replace("PORT", str(port)), port)).ok


def test_the_only_listener_on_a_port_is_at_everyones_localhost_and_faults_reach_it(start):
    port = free_port()
    with start(web("web", port), idle("client")) as lab:
        assert fetch("127.0.0.1", port) == "web"
        assert lab.exec("client", *get(port)).stdout == "web\n"
        with lab.fault.partition("web"):
            assert "timed out" in lab.exec("client", *get(port, 0.3), check=False).stderr
        with lab.fault.kill("web"):
            assert fetch("127.0.0.1", port) == "refused"
        assert fetch("127.0.0.1", port) == "web"


def test_localhost_never_falls_back_to_a_server_of_this_machine(start):
    port = free_port()
    with socket.create_server(("127.0.0.1", port)), start(web("web", port), idle("client")) as lab:
        assert lab.exec("client", *get(port)).stdout == "web\n"
        with lab.fault.kill("web"):
            assert "URLError" in lab.exec("client", *get(port), check=False).stderr


@pytest.mark.long
def test_a_published_port_wins_over_another_services_listener(start):
    port = free_port()
    second = web("second", port, ports=[f"127.0.0.1:{port}:{port}"], dependsOn=["first"])
    with start(web("first", port), second) as lab:
        assert fetch("127.0.0.1", port) == "second"
        with lab.fault.kill("second"):
            assert fetch("127.0.0.1", port) == "refused"


@pytest.mark.long
def test_a_published_port_wins_over_another_labs_listener(start):
    port = free_port()
    with start(web("first", port)), start(web("second", port, ports=[f"127.0.0.1:{port}:{port}"])):
        assert fetch("127.0.0.1", port) == "second"


def test_ports_that_a_service_has_closed_do_not_pile_up(start):
    port = free_port()
    passing = range(5000, 5300)
    script = f"from socket import *\nfor port in {passing}: socket(type=SOCK_DGRAM).bind(('', port))"
    with start(web("web", port)) as lab:
        lab.exec("web", sys.executable, "-c", script)
        assert 0 < sum(is_borrowed(one, "udp") for one in passing) < 64
        assert fetch("127.0.0.1", port) == "web"


@pytest.mark.long
def test_a_server_on_localhost_can_publish_its_own_port(start):
    port = free_port()
    with start(web("web", port, "--bind 127.0.0.1", ports=[f"127.0.0.1:{port}:{port}"])):
        assert fetch("127.0.0.1", port) == "web"


@pytest.mark.parametrize("kind", ["tcp", "exec"])
def test_one_service_does_not_pass_the_health_check_of_another(up, kind):
    port = free_port()
    target = {"command": get(port)} if kind == "exec" else {"port": port}
    check = {"type": kind, **target, "interval": "100ms", "timeout": "60s", "retries": 2}
    with pytest.raises(ForgeError, match="service/second did not come up") as raised:
        up(web("first", port), idle("second", healthCheck=check, dependsOn=["first"]))
    assert "`startPeriod`" in raised.value.hint


def test_a_server_of_this_machine_does_not_pass_a_services_health_check(up):
    port = free_port()
    with (
        socket.create_server(("0.0.0.0", port)),
        pytest.raises(ForgeError, match="service/web did not come up"),
    ):
        up(service("web", f"sleep 1; exec {SERVER} {port} --bind $POD_IP", port))


@pytest.mark.long
def test_an_interactive_command_has_a_terminal_and_ends_with_its_caller(start):
    with start(idle("box")) as lab:
        script = "read word </dev/tty; echo got-$word-$(uname -n); exit 7"
        command = lab.command("service", "exec", "box", "--", "sh", "-c", script)
        in_terminal = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"
        done = subprocess.run(
            [sys.executable, "-c", in_terminal, *command],
            input=b"hi\n",
            capture_output=True,
            check=False,
            timeout=120,
        )
        assert (done.returncode, done.stdout.split()[-1]) == (7, b"got-hi-box")

        command = lab.command("service", "exec", "box", "--", "sh", "-c", "echo $$; exec sleep 600")
        with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as caller:
            pid = int(caller.stdout.readline())
            os.killpg(caller.pid, signal.SIGKILL)
        eventually(lambda: is_gone(pid))
