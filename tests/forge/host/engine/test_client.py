"""Finding the engine, and the errors for one that is missing, silent or broken."""

import os
import socket
import subprocess

import psutil
import pytest

from forge.errors import Interrupted, OperationFailed, ToolMissing
from forge.host.engine import Engine, EngineError, logs, silence
from forge.host.engine.host import ContainerHost
from forge.plan.values import Key, Observed, Phase
from tests.forge.kit.praxis_forge import processes_with
from tests.kit.eventually import eventually


@pytest.fixture(autouse=True)
def private_settings(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/s")
    monkeypatch.delenv("DOCKER_CONTEXT", raising=False)


@pytest.fixture
def scripted(tmp_path, monkeypatch):
    """Make an Engine whose `docker` is a shell script."""

    def make(script):
        (tmp_path / "docker").touch(mode=0o755)
        (tmp_path / "docker").write_text(f"#!/bin/sh\n{script}")
        monkeypatch.setenv("PATH", str(tmp_path))
        return Engine()

    return make


@pytest.mark.parametrize(
    ("address", "remote_host"),
    [
        ("unix:///run/x.sock", None),
        ("tcp://localhost:2375", None),
        ("tcp://127.0.0.1:2375", None),
        ("tcp://[::1]:2375", None),
        ("tcp://docker:2376", "docker"),
        ("docker:2375", "docker"),
    ],
)
def test_which_addresses_are_remote(monkeypatch, address, remote_host):
    monkeypatch.setenv("DOCKER_HOST", address)
    assert Engine().remote_host == remote_host


@pytest.mark.parametrize(("option", "expected"), [("selinux", True), ("apparmor", False)])
def test_selinux_is_read_from_the_engines_security_options(scripted, tmp_path, option, expected):
    engine = scripted(f"echo '[name=seccomp,profile=builtin name={option} name=cgroupns]'")
    assert ContainerHost(tmp_path, engine).has_selinux() is expected


def test_ssh_is_refused_by_name(monkeypatch, scripted):
    monkeypatch.setenv("DOCKER_HOST", "ssh://far.invalid")
    with pytest.raises(ToolMissing, match="not ssh://") as refused:
        scripted("exit 0").networks()
    assert refused.value.code == "FG0303"


@pytest.mark.parametrize("runtime", ["docker", "podman"])
def test_a_missing_client_is_named(monkeypatch, tmp_path, runtime):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ToolMissing, match=f"the {runtime} command is missing"):
        Engine(runtime).networks()


def test_a_denied_socket_suggests_its_group(scripted):
    engine = scripted(
        "echo permission denied while trying to connect to the Docker daemon socket >&2; exit 1"
    )
    with pytest.raises(ToolMissing) as refused:
        engine.networks()
    assert "usermod" in refused.value.hint


def test_ctrl_c_in_the_client_is_an_interruption(scripted):
    with pytest.raises(Interrupted):
        scripted("exit 130").networks()


@pytest.mark.parametrize(
    "error", ["error during connect: EOF", "Error response from daemon: client version 1.50 is too new."]
)
def test_a_query_is_repeated_after_a_lost_connection(scripted, error):
    engine = scripted("exit 0")
    engine.networks()
    scripted(f'[ -e "$0.ran" ] && exit; : >"$0.ran"; echo {error} >&2; exit 1')
    assert engine.networks() == []


def test_a_broken_log_stream_is_an_error(scripted):
    observed = Observed(Key("service", "web"), None, None, Phase.RUNNING, id="c1")
    with pytest.raises(OperationFailed, match="lost the connection"):
        list(logs.read(scripted("echo unexpected EOF >&2; exit 1"), observed))


def test_a_call_that_hangs_times_out_and_leaves_no_process(scripted, tmp_path):
    """The client starts a child, as a plugin does."""
    with pytest.raises(OperationFailed, match="no response within") as failed:
        scripted(f"/bin/sh -c '/bin/sleep 600; : {tmp_path}/child'").run("info", timeout_s=0.3)
    eventually(lambda: processes_with(f"{tmp_path}/child"), lambda left: not left)
    assert (failed.value.code, failed.value.is_transient) == ("FG0302", True)


@pytest.mark.docker
def test_the_current_context_is_used(docker, monkeypatch):
    monkeypatch.delenv("DOCKER_HOST")
    docker.run("context", "create", "near", f"--docker=host=unix://{docker.socket_path}")
    monkeypatch.setenv("DOCKER_CONTEXT", "near")
    engine, version = Engine(), docker.get("/version")
    assert engine.endpoint == f"unix://{docker.socket_path}"
    assert f"{version['Version']} (API {version['ApiVersion']})" in engine.describe()


@pytest.mark.docker
def test_commands_stay_with_the_socket_after_a_switch_of_context(docker, tmp_path, monkeypatch):
    monkeypatch.delenv("DOCKER_HOST")
    for name, path in (("near", docker.socket_path), ("dead", tmp_path / "dead")):
        subprocess.run(["docker", "context", "create", name, f"--docker=host=unix://{path}"], check=True)
    subprocess.run(["docker", "context", "use", "near"], check=True)
    engine = Engine()
    networks = {one.name for one in engine.networks()}
    subprocess.run(["docker", "context", "use", "dead"], check=True)
    assert set(engine.run("network", "ls", "--format={{.Name}}").split()) == networks
    subprocess.run(["docker", "network", "ls"], env=os.environ | engine.environ(), check=True)


@pytest.mark.docker
def test_a_missing_dead_or_silent_socket_is_unreachable(docker, tmp_path, monkeypatch):
    with socket.socket(socket.AF_UNIX) as server:
        for next_state in (lambda: server.bind(f"{tmp_path}/s"), server.listen):
            with pytest.raises(ToolMissing, match=f"cannot reach a container engine at unix://{tmp_path}/s"):
                Engine().networks()
            next_state()
        monkeypatch.setattr("forge.host.engine.connection._PING_S", 0.2)
        assert not Engine().is_reachable()


def pause(docker):
    docker.container.pause("web")


def test_a_library_call_names_the_engine_and_no_platform(scripted, tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")
    scripted(f'echo "$* [$DOCKER_DEFAULT_PLATFORM]" >{tmp_path}/seen')
    Engine(socket="/own").call(pause)
    assert (tmp_path / "seen").read_text() == "--host unix:///own pause web []\n"


@pytest.mark.parametrize(
    ("script", "error", "text"),
    [
        (
            "echo 'Error response from daemon: No such container: web' >&2; exit 1",
            EngineError,
            "No such container",
        ),
        ("printf 'caf\\351 failed' >&2; exit 1", EngineError, "failed"),
        ("kill -TERM $$", Interrupted, "interrupted"),
    ],
    ids=["a refusal", "output that is not UTF-8", "an interrupt"],
)
def test_a_failed_library_call_raises_the_errors_of_other_calls(scripted, script, error, text):
    with pytest.raises(error, match=text):
        scripted(script).call(pause)


def test_a_library_call_that_hangs_is_killed_with_its_children(scripted):
    engine = scripted("/bin/sleep 987.25 & wait")
    with pytest.raises(OperationFailed) as raised:
        engine.call(pause, timeout_s=3)
    assert "no response within 3 s" in raised.value.why
    eventually(
        lambda: [p for p in psutil.process_iter(["cmdline"]) if "987.25" in (p.info["cmdline"] or ())],
        lambda left: not left,
    )


def test_a_silent_engine_is_announced_once(scripted, monkeypatch, caplog):
    monkeypatch.setattr(silence, "_PATIENCE_S", 0.0)
    engine = scripted("/bin/sleep 0.3; exit 1")
    assert not engine.is_reachable()
    assert not engine.is_reachable()
    assert caplog.messages == [f"waiting for Docker at {engine.endpoint}, which does not answer"]
