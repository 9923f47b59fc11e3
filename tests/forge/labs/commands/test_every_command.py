"""One real run of the commands whose thorough tests are `slow`, so that `make test` notices a broken command."""

import sys

import httpx
import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.eventually import eventually
from tests.kit.ports import free_port


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def forge(port, tmp_path_factory):
    folder = tmp_path_factory.mktemp("commands")
    web = {
        "name": "web",
        "image": "python:3",
        "args": ["sh", "-c", f'exec {sys.executable} -u -m http.server {port} --bind "$POD_IP"'],
        "ports": [f"127.0.0.1:{port}:{port}"],
        "healthCheck": {"type": "tcp", "port": port, "interval": "200ms", "retries": 300},
    }
    write_lab(
        folder,
        images=[{"name": "python:3", "process": []}],
        services=[web],
        clusters=[{"name": "east", "stacks": ["settings"]}],
        stacks={"settings": {"steps": [{"type": "configmap", "name": "settings", "data": {"a": "b"}}]}},
    )
    forge = ForkedForge(folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(folder / "xdg")})
    forge("apply")
    yield forge
    forge("down")
    assert processes_left(folder) == {}


def get(port, timeout_s=60):
    return httpx.get(f"http://127.0.0.1:{port}/", trust_env=False, timeout=timeout_s).status_code


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("graph", "<- balancer/east"),
        ("cluster list", "running"),
        ("stack status", "1 of 1 objects are ready"),
        ("ls", "embedded"),
        ("gc", "No orphaned labs"),
    ],
)
def test_a_command_describes_the_running_lab(forge, command, expected):
    assert expected in forge(*command.split()).stdout


def test_logs_shows_a_request(forge, port):
    assert get(port) == 200
    eventually(lambda: forge("logs").stdout, lambda text: '"GET / HTTP/1.1" 200' in text)


def test_cache_needs_a_container_engine(forge):
    assert "FG0856" in forge("cache", "list", check=2).stderr


@pytest.mark.parametrize(("halt", "undo"), [("suspend", "resume"), ("stop", "start")])
def test_a_halted_lab_serves_again(forge, port, halt, undo):
    forge(halt)
    with pytest.raises(httpx.TransportError):
        get(port, timeout_s=0.2)
    forge(undo)
    assert get(port) == 200
