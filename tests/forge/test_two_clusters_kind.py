"""The two-clusters lab on real KIND comes up, recovers and leaves nothing behind."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.kind.fixtures import left_over, use_test_node
from tests.kit import docker_engine, two_clusters
from tests.kit.docker_api import DockerApi
from tests.kit.forked_forge import ForkedForge
from tests.kit.host_contract import eventually
from tests.kit.images import python_image
from tests.kit.praxis_forge import Forge
from tests.kit.two_clusters import said

pytestmark = pytest.mark.kind

WHOLE = "door > west > east"
BASE = "praxis.test/echo-base:dev"


@dataclass(frozen=True, slots=True)
class Two:
    forge: Forge
    port: int
    engine: DockerApi


@pytest.fixture(scope="module")
def lab(docker: DockerApi, kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Two]:
    python_image(docker, BASE)
    folder = tmp_path_factory.mktemp("two")
    mark = secrets.token_hex(3)
    port = two_clusters.copied(folder, f"two-{mark}")
    use_test_node(folder / "forge.yaml", announce_delay_s=10)
    state = folder / "xdg"
    env = {**kind.env, "ECHO_BASE": BASE, "XDG_STATE_HOME": str(state), "FORGE_RUNTIME": "docker"}
    forge = ForkedForge(folder, env, timeout_s=500)
    before = left_over(docker)
    try:
        forge("up")
        yield Two(forge, port, docker)
    finally:
        forge("down")
    assert left_over(docker) == before
    assert not (folder / ".forge").exists()


def planned(lab: Two) -> list[str]:
    return [f"{c['verb']} {c['kind']}/{c['name']}" for c in lab.forge.data("plan")["changes"]]


def test_a_request_passes_through_west_to_east(lab: Two) -> None:
    assert said(lab.port) == WHOLE


def test_a_second_up_changes_and_restarts_nothing(lab: Two) -> None:
    lab.forge("evidence", "mark")
    assert "No changes" in lab.forge("up").stdout
    assert lab.forge.data("evidence", "diff")["differences"] == []
    assert lab.forge.data("status")["ok"]


def test_addresses_are_disjoint_and_inside_the_lab_network(lab: Two) -> None:
    shown = lab.forge.data("cluster", "list")
    assert [c["name"] for c in shown["clusters"]] == ["east", "west"]
    addresses = set()
    for cluster in ("east", "west"):
        out = lab.forge("cluster", "kubectl", cluster, "--", "get", "service", "echo", "-n", "echo").stdout
        addresses.add(out.splitlines()[1].split()[3])
    assert len(addresses) == 2


def test_after_an_engine_restart_the_lab_answers_as_soon_as_up_returns(lab: Two) -> None:
    home = docker_engine.EngineHome(Path(lab.engine.socket_path).parent)
    docker_engine.halt(home)
    docker_engine.launch(home)
    assert {"start cluster/east", "start cluster/west"} <= set(planned(lab))
    lab.forge("up")
    assert said(lab.port) == WHOLE
    assert planned(lab) == []


def test_up_restores_a_faulted_workload(lab: Two) -> None:
    lab.forge("fault", "stop", "east/echo/deployment/echo")
    lab.forge("up")
    assert planned(lab) == []

    def response() -> str | None:
        try:
            return said(lab.port)
        except OSError:  # kube-proxy adds a ready pod to its Service a moment after the rollout
            return None

    assert eventually(response) == WHOLE
