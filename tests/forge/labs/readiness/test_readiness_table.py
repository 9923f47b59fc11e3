"""The exit code of `up` agrees with `kubectl rollout status` and a request, wherever the mistake is."""

import os

import pytest

from tests.forge.kit import web_app
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.readiness_table import CLUES, Lab, check_row, rows
from tests.kind import fetch
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.slow

OF_SERVICES = ("source", "command", "image name", "manifest")
# The default wait grows with a service's wait for a CPU. A fixed one may end before a slow start has crashed.
UPTIME = {"FORGE_MIN_UPTIME": ""}


def opened(folder, env, **how):
    forge = ForkedForge(folder / new_name(), {"XDG_STATE_HOME": str(folder / "xdg"), **UPTIME, **env}, 400)
    yield Lab(forge, **how)
    forge("down")


@pytest.fixture(scope="module")
def embedded_service(tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("service"), {}, is_service=True)


@pytest.fixture(scope="module")
def embedded_workload(tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("workload"), {}, is_service=False)


@pytest.fixture(scope="module")
def embedded_release(tmp_path_factory):
    path = f"{fetch.kubernetes()}{os.pathsep}{os.environ['PATH']}"
    yield from opened(tmp_path_factory.mktemp("release"), {"PATH": path}, is_service=False)


@pytest.fixture(scope="module")
def engine(docker):
    web_app.import_base(docker)
    return docker


@pytest.fixture(scope="module")
def docker_service(engine, tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("docker"), engine.environ(), is_service=True, has_engine=True)


@rows(OF_SERVICES, in_ci=[("source", False), ("command", True), ("image name", True), ("manifest", False)])
def test_an_embedded_service(embedded_service, place, has_probe):
    check_row(embedded_service, place, has_probe)


@pytest.mark.needs("kubectl")
@rows([place for place in CLUES if place != "chart value"], in_ci=[("source", True), ("ConfigMap", False)])
def test_an_embedded_workload(embedded_workload, place, has_probe):
    check_row(embedded_workload, place, has_probe)


@pytest.mark.long
@pytest.mark.apiserver
@rows(["chart value"], in_ci=[("chart value", False)])
def test_an_embedded_release(embedded_release, place, has_probe):
    check_row(embedded_release, place, has_probe)


@pytest.mark.docker
@rows(OF_SERVICES, in_ci=[("source", False)])
def test_a_service_on_docker(docker_service, place, has_probe):
    check_row(docker_service, place, has_probe)
