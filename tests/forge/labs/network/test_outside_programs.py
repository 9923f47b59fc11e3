"""On the embedded runtime, no client reaches an outside program in place of the lab's own server."""

import socket
import sys

import pytest

from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

SERVER = """
import glob, socket, sys, time
def has_logged(text):
    return any(text in open(log).read() for log in glob.glob(".forge/runtime/.supervisor/**/*.log", recursive=True))
while sys.argv[2:] and not has_logged(sys.argv[2]):
    time.sleep(0.02)
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    server.accept()[0].close()
"""
"""With a second argument, it binds its port only once that text is in a log of the lab."""
CLIENT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])))"


@pytest.fixture
def forge(tmp_path):
    write_files(tmp_path / "lab", {"server.py": SERVER, "client.py": CLIENT, "docker": 'exec "$@"'})
    env = {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_MIN_UPTIME": "0.05"}
    forge = ForkedForge(tmp_path / "lab", env)
    yield forge
    forge("down", "--timeout=0")


class Outsider:
    def __init__(self, host="127.0.0.1", port=None):
        self.port = port or free_port()
        self.socket = socket.create_server((host, self.port))
        self.socket.setblocking(False)

    def was_reached(self):
        try:
            self.socket.accept()[0].close()
        except BlockingIOError:
            return False
        return True


@pytest.fixture
def outsider():
    outsider = Outsider()
    with outsider.socket:
        yield outsider


def serve(*arguments):
    return [sys.executable, "-IS", "server.py", *map(str, arguments)]


def connect(port, host="127.0.0.1"):
    return [sys.executable, "-IS", "client.py", host, str(port)]


def job(port, **fields):
    return {"name": "release", "command": connect(port), "job": True, **fields}


def test_a_client_waits_for_the_store_and_then_never_reaches_the_program_on_its_port(forge, outsider):
    web = {"name": "web", "command": "sleep 600", "dependsOn": {"release": {"condition": "completed"}}}
    db = {"name": "db", "command": serve(outsider.port, "holding a connection"), "job": False}
    write_lab(forge.folder, services=[job(outsider.port), web, db])
    said = forge("up", check=6).stderr
    assert not outsider.was_reached()
    assert "the store db has not bound a TCP port yet" in said
    assert 'give db `env: {FORGE_DIRECT_NETWORK: "1"}`' in said


def test_a_lab_uses_the_machines_server_once_its_store_has_bound_a_port(forge, outsider):
    check = {"type": "exec", "command": connect(outsider.port), "interval": "50ms", "retries": 3}
    worker = {"name": "worker", "command": "sleep 600", "healthCheck": check}
    redis = {"name": "redis", "command": serve(free_port(), "holding a connection")}
    first = {"name": "first", "command": connect(outsider.port), "job": True}
    redis["dependsOn"] = {"first": {"condition": "completed"}}
    write_lab(forge.folder, services=[job(outsider.port), worker, redis, first])
    forge("up", "--wait")
    assert outsider.was_reached()


@pytest.mark.long
@pytest.mark.parametrize(
    ("server", "is_reached"),
    [
        pytest.param({"name": "db", "command": "no-such-program"}, False, id="a store that cannot start"),
        pytest.param({"name": "db", "command": "false"}, False, id="a store that has failed"),
        pytest.param({"name": "api", "ports": "declared"}, False, id="a declared port"),
        pytest.param({"name": "api"}, True, id="a server that is not recognised"),
        pytest.param({"name": "db", "ports": "declared", "autoStart": False}, True, id="not started"),
        pytest.param({"name": "db", "command": "sh docker sleep 600"}, True, id="a store in Docker"),
        pytest.param({"name": "db", "env": {"FORGE_DIRECT_NETWORK": 1}}, True, id="a tunnel"),
    ],
)
def test_which_services_keep_a_client_inside(forge, outsider, server, is_reached):
    ports = {"ports": [f"127.0.0.1::{outsider.port}"]} if "ports" in server else {}
    write_lab(forge.folder, services=[job(outsider.port), {"command": "sleep 600"} | server | ports])
    assert (forge("up", check=None).returncode == 0) == is_reached
    assert outsider.was_reached() == is_reached


@pytest.mark.long
def test_a_stopped_stores_client_is_refused_until_the_lab_starts_without_that_store(forge, outsider):
    client = {"name": "client", "command": connect(outsider.port)}
    write_lab(forge.folder, services=[{"name": "db", "command": "sleep 600"}, client])
    forge("up")
    eventually(lambda: "holding a connection" in forge("logs", "client").stdout)
    forge("service", "stop", "db")
    eventually(lambda: "ConnectionRefusedError" in forge("logs", "client").stdout)
    assert "run `praxis-forge stop`, and start the lab without db" in forge("logs", "client").stdout
    assert not outsider.was_reached()
    forge("stop")
    forge("up", "client", check=None)
    eventually(outsider.was_reached)


@pytest.mark.long
@pytest.mark.parametrize("name", ["redis", "search"], ids=["a store", "a declared port"])
@pytest.mark.parametrize("command", ["down", "down -v", "service stop"])
def test_a_stopped_service_keeps_its_clients_inside_until_it_is_deleted(forge, outsider, name, command):
    script = f"import socket, time; s = socket.create_server(('', {outsider.port})); time.sleep(600)"
    server = {"name": name, "command": [sys.executable, "-ISc", script]}
    if name == "search":
        server["ports"] = [f"127.0.0.1::{outsider.port}"]
    web = {"name": "web", "command": "sleep 600"}
    write_lab(forge.folder, services=[server, web])
    client = ("exec", "-T", "web", *connect(outsider.port))
    forge("up")
    eventually(lambda: forge(*client, check=None).returncode == 0)
    forge(*command.split(), name)
    forge(*client, check=1)
    forge("service", "restart", "web")
    forge(*client, check=1)
    assert not outsider.was_reached()
    write_lab(forge.folder, services=[web | {"env": {"USES": "the machine's server"}}])
    forge("up")
    forge(*client)
    assert outsider.was_reached()


@pytest.mark.long
def test_a_restarted_store_does_not_lend_its_old_port_to_the_program_that_has_taken_it(forge):
    port = free_port()
    script = f"test -e again && exec sleep 600; touch again; exec {' '.join(serve(port))}"
    db = {"name": "db", "command": ["sh", "-c", script]}
    write_lab(forge.folder, services=[db, {"name": "web", "command": "sleep 600"}])
    forge("up")
    eventually(lambda: forge("exec", "-T", "web", *connect(port), check=None).returncode == 0)
    forge("service", "stop", "db")
    outsider = Outsider(port=port)
    with outsider.socket:
        forge("service", "start", "db")
        forge("exec", "-T", "web", *connect(port), check=1)
        assert not outsider.was_reached()


@pytest.mark.long
def test_a_program_on_all_addresses_does_not_answer_for_a_services_name(forge):
    outsider = Outsider("0.0.0.0")
    client = job(outsider.port, command=connect(outsider.port, "api"), dependsOn="api")
    write_lab(forge.folder, services=[{"name": "api", "command": "sleep 600"}, client])
    with outsider.socket:
        assert "api does not listen there, but another program does" in forge("up", check=6).stderr
        assert not outsider.was_reached()


def test_a_stores_own_check_is_refused_and_its_last_line_is_shown_masked(forge, outsider):
    script = f'{" ".join(connect(outsider.port))} 2>/dev/null || echo "first\ndenied for $DB_PASSWORD"; false'
    check = {
        "type": "exec",
        "command": ["sh", "-c", script],
        "retries": 1,
        "interval": "50ms",
        "timeout": "1m",
    }
    db = {
        "name": "db",
        "command": "sleep 600",
        "env": {"DB_PASSWORD": "Zq8-hunter-4471"},
        "healthCheck": check,
    }
    write_lab(forge.folder, services=[db])
    said = forge("up", check=6).stderr
    assert not outsider.was_reached()
    assert ("denied for" in said, "first" in said, "hunter" in said) == (True, False, False)
