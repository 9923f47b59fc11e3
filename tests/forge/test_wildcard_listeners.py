"""Most programs listen on 0.0.0.0. On the embedded runtime that works once for each port, and else fails `up`."""

import socket
import sys

import pytest

from forge.errors import ForgeError
from tests.forge.kit.runtime_labs import running_lab, write_lab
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


def assert_names_the_clash(error, name):
    assert (error.code, error.what) == ("FG0402", f"service/{name} did not come up")
    assert "listen on $POD_IP" in error.hint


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


@pytest.mark.parametrize("check", ["tcp", "http"])
def test_one_service_does_not_pass_the_health_check_of_another(up, check):
    port = free_port()
    first = service("first", f"exec {SERVER} {port}", port, check)
    second = service("second", f"sleep 1; exec {SERVER} {port}", port, check, dependsOn=["first"])
    with pytest.raises(ForgeError) as raised:
        up(first, second)
    assert_names_the_clash(raised.value, "second")


def test_a_service_that_fails_on_the_name_of_a_peer_is_told_of_its_address(up):
    script = "echo 'could not translate host name \"db\" to address'; exit 1"
    with pytest.raises(ForgeError) as raised:
        up(service("web", script, free_port()))
    assert "{{ services.NAME.address }}" in raised.value.hint


def test_a_server_of_this_machine_does_not_pass_a_services_health_check(up):
    port = free_port()
    with socket.create_server(("0.0.0.0", port)), pytest.raises(ForgeError) as raised:
        up(service("web", f"sleep 1; exec {SERVER} {port} --bind $POD_IP", port))
    assert_names_the_clash(raised.value, "web")


def test_a_clash_with_the_services_own_published_port_is_explained(up):
    port = free_port()
    with pytest.raises(ForgeError) as raised:
        up(service("web", f"exec {SERVER} {port} --bind 0.0.0.0", port, ports=[f"127.0.0.1:{port}:{port}"]))
    assert_names_the_clash(raised.value, "web")
