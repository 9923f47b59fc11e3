"""`service exec` joins a service's network when the command and the lab's supervisor are of different releases."""

import sys

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.forge.kit.runtime_labs import runtime_environ, write_lab
from tests.kit.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.long]

SERVE = """
import os, signal, socket
server = socket.create_server((os.environ["POD_IP"], int(os.environ["PORT"])))
signal.pause()
"""
CALL = """
import os, socket
try:
    socket.create_connection((os.environ["PEER"], int(os.environ["PORT"])), 2)
    print("connected")
except TimeoutError:
    print("cut off")
"""


@pytest.fixture
def forge(request, tmp_path):
    port = free_port()
    service = {
        "image": "server:1",
        "network": "environment",
        "args": [sys.executable, "-c", SERVE],
        "healthCheck": {"type": "tcp", "port": port, "interval": "200ms", "retries": 300},
    }
    services = [
        {"name": "a", **service, "env": {"PORT": str(port), "PEER": "{{ services.b.address }}"}},
        {"name": "b", **service, "env": {"PORT": str(port)}},
    ]
    write_lab(tmp_path, images=[{"name": "server:1", "process": []}], services=services)
    forge = ForkedForge(tmp_path, runtime_environ(request, "embedded", tmp_path, None))
    yield forge
    forge("down")


@pytest.mark.parametrize(("supervisor", "client"), [("0.5.0", "current"), ("current", "0.5.0")])
def test_a_command_meets_the_faults_of_its_service(forge, supervisor, client):
    def run(version, *arguments):
        return forge(*arguments).stdout if version == "current" else run_released(forge, version, *arguments)

    call = ("service", "exec", "a", "--", sys.executable, "-c", CALL)
    run(supervisor, "up")
    assert run(client, *call) == "connected\n"
    run(supervisor, "fault", "partition", "a")
    assert run(client, *call) == "cut off\n"
