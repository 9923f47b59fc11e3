"""An embedded lab beside its own copies and the machine's programs: ports, names, folders and signals."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from forge.api import open_lab
from forge.app.lab import LabOptions, find
from forge.app.outsiders import reject_held_ports
from forge.errors import Unhealthy, UsageError
from forge.threads import in_background
from tests.forge.kit.compose import write_files
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

SERVER = """
import os, socket, sys
server = socket.create_server(("", int(sys.argv[1])))
while True:
    with server.accept()[0] as client:
        client.send(os.environ["POD_IP"].encode())
"""
WORKER = """
import os, pathlib, signal, sys, time
def drain(*_):
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    time.sleep(0.5)  # its job
    pathlib.Path("finished").touch()
    sys.exit()
signal.signal(signal.SIGTERM, drain)
os.symlink(str(os.getpid()), "pid")
time.sleep(600)
"""
WRAPPER = """
import os, signal, subprocess, sys
shell = subprocess.Popen(f"{sys.executable} -IS worker.py; true", shell=True, stdout=subprocess.PIPE)
def forward(*_):
    shell.terminate()
    if sys.argv[1] == "npm":
        sys.exit()
    os.kill(int(os.readlink("pid")), signal.SIGTERM)
signal.signal(signal.SIGTERM, forward)
shell.stdout.read()
"""
MOVING_SERVER = """
import contextlib, socket, sys, time
for port in sys.argv[1:]:
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", int(port))):
        time.sleep(600)
"""
SERVE = f"{sys.executable} -IS server.py"


@pytest.fixture
def start(tmp_path, monkeypatch):
    """A function that brings up a copy of a lab with these services."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    write_files(tmp_path, {"server.py": SERVER, "worker.py": WORKER, "wrapper.py": WRAPPER})
    with ExitStack() as stack:

        def started(*services, name=None):
            write_lab(tmp_path, services=list(services))
            lab = open_lab(tmp_path, runtime="embedded", name=name)
            stack.callback(lab.down)
            lab.up()
            return lab

        yield started


def database(port, **fields):
    check = {"type": "tcp", "port": port, "interval": "100ms", "retries": 300}
    return {"name": "db", "command": f"{SERVE} {port}", "healthCheck": check, **fields}


def answer_at(address):
    with socket.create_connection(address, 30) as connection:
        return connection.recv(99)


def test_an_address_and_a_data_folder_stay_with_their_copy(start, tmp_path):
    service = database(free_port())
    lab = start(service)
    other = start(service, name="other")
    address = lab.address("db")
    before = answer_at(address)
    other.fault.kill("db")
    with lab.fault.kill("db"):
        other.fault.restore()
        with pytest.raises(ConnectionRefusedError):
            answer_at(address)
    assert answer_at(address) == before != answer_at(other.address("db"))

    (tmp_path / "dump.rdb").touch()
    other.stop()
    with pytest.raises(UsageError, match="FG0843"):
        other.up()
    lab.stop()
    other.up()


def test_a_held_port_gives_no_verdict_and_serves_once_it_is_free(start, tmp_path):
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        lab = start(database(port))
        with pytest.raises(Unhealthy, match="FG0942") as refused:
            reject_held_ports(find(LabOptions(tmp_path)))
        assert f'ports: ["127.0.0.1::{port}"]' in refused.value.hint
        lab.assert_no_crashes()
        with socket.create_connection(lab.address("db")):
            lab.assert_no_crashes()
            dial = f"import socket; socket.create_connection(('127.0.0.1', {port}))"
            subprocess.run([sys.executable, "-ISc", dial], check=True)
            with pytest.raises(AssertionError, match="outside the lab"):
                lab.assert_no_crashes()
    lab.up()
    assert answer_at(("127.0.0.1", port))


def test_a_server_that_moved_to_another_port_gives_no_verdict_while_the_first_is_held(start, tmp_path):
    write_files(tmp_path, {"moving.py": MOVING_SERVER})
    second = free_port()
    with socket.create_server(("127.0.0.1", 0)) as outsider:
        first = outsider.getsockname()[1]
        lab = start({"name": "vite", "command": f"{sys.executable} -IS moving.py {first} {second}"})
        assert lab.address("vite").port == second
        with pytest.raises(Unhealthy, match=f"FG0942.*localhost:{first}") as refused:
            reject_held_ports(find(LabOptions(tmp_path)))
        assert f"vite has moved to port {second}" in refused.value.hint
    reject_held_ports(find(LabOptions(tmp_path)))


@pytest.mark.long
def test_a_published_port_lets_a_server_run_beside_the_machines(start, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as outsider:
        port = outsider.getsockname()[1]
        lab = start(database(port, ports=[f"127.0.0.1::{port}"]), database(port, name="replica"))
        reject_held_ports(find(LabOptions(tmp_path)))
        with socket.create_connection(("127.0.0.1", port)):
            assert answer_at(lab.address("db"))
            lab.assert_no_crashes()


def with_metrics(name, port):
    line = f"{SERVE} {free_port()} & until [ -e go ]; do sleep 0.1; done; {SERVE} $PORT"
    return {"name": name, "command": ["sh", "-c", line], "env": {"PORT": port}}


def test_a_name_whose_meaning_has_changed_gives_no_verdict(start, tmp_path):
    port = free_port()
    lab = start(with_metrics("api", port))
    assert lab.address("api").port != port
    lab.assert_no_crashes()
    (tmp_path / "go").touch()
    lab.address("api", port)
    with pytest.raises(AssertionError, match="now listens on several ports"):
        lab.assert_no_crashes()


@pytest.mark.long
def test_web_means_its_port_although_another_opens_first(start, tmp_path, caplog):
    port = free_port()
    lab = start(with_metrics("web", port))
    address = in_background(lambda: lab.address("web"))
    eventually(lambda: caplog.text, lambda text: "to open its PORT" in text)
    (tmp_path / "go").touch()
    assert address.result().port == port


@pytest.mark.parametrize("wrapper", ["concurrently", "npm"])
def test_a_worker_below_a_wrapper_gets_one_signal_in_time(start, tmp_path, caplog, wrapper):
    lab = start({"name": "worker", "command": f"{sys.executable} -IS wrapper.py {wrapper}"})
    eventually((tmp_path / "pid").is_symlink, bool)
    lab.stop()
    assert (tmp_path / "finished").exists()
    assert "SIGKILL" not in caplog.text
