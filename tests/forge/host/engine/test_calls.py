"""Docker's socket and the docker command keep one contract."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from forge import ctrl_c
from forge.errors import Interrupted, OperationFailed, ToolMissing
from forge.host.engine import Engine, EngineError
from forge.host.engine.calls import ClientCalls
from forge.host.engine.connection import _running_clients
from forge.host.engine.socket_calls import SocketCalls
from tests.kit import docker_engine
from tests.kit.eventually import eventually
from tests.kit.images import python_image

pytestmark = pytest.mark.docker

IMAGE = "praxis.test/calls:1"
SCRIPT = 'echo rows >/data; rm /bin/cat; trap "exit 7" TERM; sleep 600 & wait'


@pytest.fixture(params=["socket", "command"])
def engine_at(request):
    def make(path):
        engine = Engine(socket=str(path))
        if request.param == "command":
            engine._calls = ClientCalls(engine._run_client, engine.exec)
        assert isinstance(engine._calls, SocketCalls) is (request.param == "socket")
        return engine

    return make


@pytest.fixture
def engine(docker, engine_at):
    python_image(docker, IMAGE)
    return engine_at(docker.socket_path)


@pytest.fixture
def container(engine):
    name = docker_engine.new_name()
    made = engine.run("create", f"--name={name}", f"--label=calls={name}", IMAGE, "sh", "-c", SCRIPT)
    yield engine.container(made)
    engine.run("rm", "--force", made)


@contextmanager
def silent_engine(path):
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen()
        server.settimeout(60)
        yield server


def test_a_containers_life(engine, container):
    assert engine.run_check(container.id, ["sh", "-c", ":"], 60).code == 1
    for _ in range(2):
        engine.start_container(container.id)
    eventually(
        lambda: engine.run_check(container.id, ["sh", "-c", "[ ! -e /bin/cat ]"], 60).code,
        lambda code: code == 0,
    )
    assert set(engine.changed_paths(container.id)) == {"/data", "/bin"}
    ended = engine.run_check(container.id, ["sh", "-c", "echo out; echo err >&2; exit 3"], 60)
    assert (ended.code, ended.out, ended.err) == (3, "out\n", "err\n")
    assert engine.run_check(container.id, ["missing"], 60).code in (126, 127)
    assert engine.run_check(container.id, ["sh", "-c", "while sleep 0.05; do echo; done"], 0.5).code is None
    engine.set_restart_policy(container.id, "on-failure:3")
    for _ in range(2):
        engine.stop_container(container.id, 30)
    (found,) = engine.containers(("label", f"calls={container.name}"), names=[container.name, "missing"])
    assert (found.status, found.state.exit_code, found.restart_policy) == ("exited", 7, "on-failure:3")
    engine.remove_container(container.id, with_volumes=True)
    assert engine.container(container.id) is None
    with pytest.raises(EngineError) as missing:
        engine.start_container(container.id)
    assert missing.value.not_found


def test_images_volumes_and_networks(engine):
    name = docker_engine.new_name()
    engine.run("volume", "create", f"--label={name}=1", name)
    network = engine.run("network", "create", name)
    try:
        assert list(engine.image_ids([IMAGE, "praxis.test/missing:1"])) == [IMAGE]
        assert engine.volumes(name, ["missing"]) == {name: {name: "1"}}
        assert network in [one.id for one in engine.networks()]
    finally:
        engine.run("volume", "rm", name)
        engine.remove_network(network)
    assert engine.inspect("network", [network]) == []


def test_a_silent_engine_times_out(engine_at, tmp_path, monkeypatch):
    monkeypatch.setattr("forge.host.engine.connection.TIMEOUT_S", 1.0)
    with silent_engine(tmp_path / "s"), pytest.raises(OperationFailed, match="no response within"):
        engine_at(tmp_path / "s").networks()


def test_a_dead_socket_is_unreachable(engine_at, tmp_path):
    with silent_engine(tmp_path / "s"):
        engine = engine_at(tmp_path / "s")
    with pytest.raises(ToolMissing, match="cannot reach a container engine"):
        engine.networks()


def test_ctrl_c_ends_a_call(engine_at, tmp_path):
    with silent_engine(tmp_path / "s") as server, ThreadPoolExecutor() as pool:
        call = pool.submit(engine_at(tmp_path / "s").stop_container, "any", 600)
        with server.accept()[0] as connection:
            connection.recv(1)
            for process in _running_clients:  # as the terminal does
                process.send_signal(2)
            ctrl_c.pass_on()
            with pytest.raises(Interrupted):
                call.result(60)


@pytest.mark.long
@pytest.mark.usefixtures("docker")
def test_a_call_outlasts_a_restart(engine_at, monkeypatch):
    monkeypatch.setattr("forge.host.engine.connection._RESTART_S", 120.0)
    home = docker_engine.start(current=True)
    try:
        engine = engine_at(home.engine.socket_path)
        before = {one.name for one in engine.networks()}
        docker_engine.halt(home)
        with ThreadPoolExecutor() as pool:
            call = pool.submit(engine.networks)
            docker_engine.launch(home)
            assert {one.name for one in call.result()} == before
    finally:
        docker_engine.end(home)


def test_calls_name_the_api_version_that_docker_has_reported(tmp_path):
    paths = []
    with silent_engine(tmp_path / "docker.sock") as server, ThreadPoolExecutor() as pool:
        calls = SocketCalls(str(tmp_path / "docker.sock"))
        done = pool.submit(lambda: [calls.start("web", 60) for _ in range(2)])
        for version in ("1.44", "1.52", "1.52"):  # Docker is upgraded after the first response
            with server.accept()[0] as connection, connection.makefile("rb") as request:
                first_line, *_ = iter(request.readline, b"\r\n")
                paths.append(first_line.split()[1].decode())
                connection.sendall(f"HTTP/1.1 204 No Content\r\nApi-Version: {version}\r\n\r\n".encode())
        done.result()
    assert paths == ["/_ping", "/v1.44/containers/web/start", "/v1.52/containers/web/start"]
