"""Fixtures for the cluster driver tests."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.host.engine import networks
from forge.plan.resources import NetworkResource
from forge.plan.values import Key, Observed, Owner, Phase
from tests.kit.docker_api import DockerApi
from tests.kit.docker_engine import new_name

_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
SUBNET = f"10.248.{_WORKER % 64 * 4}"


@pytest.fixture(scope="session")
def kind_binary(kind) -> Path:
    return Path(kind.env["FORGE_KIND"])


@pytest.fixture(scope="session")
def node_image(kind) -> str:
    return kind.node_image


@pytest.fixture
def lab_owner() -> Owner:
    return an_owner()


@pytest.fixture
def network(docker: DockerApi, lab_owner: Owner) -> Iterator[str]:
    """Yield the name of the owner's labelled network. Teardown also removes the engine's containers."""
    with lab_network(docker, lab_owner) as name:
        yield name


def an_owner() -> Owner:
    name = new_name()
    return Owner(name, name * 4)


@contextlib.contextmanager
def lab_network(docker: DockerApi, owner: Owner) -> Iterator[str]:
    wanted = NetworkResource(f"{owner.environment}-net", f"{SUBNET}.0/22", f"{SUBNET}.0/24")
    key = Key("network", "lab")
    identity = networks.create(docker, key, wanted, owner, "f")
    try:
        yield wanted.name
    finally:
        for container in docker.get("/containers/json", {"all": True}):
            docker.delete(f"/containers/{container['Id']}", {"force": True, "v": True})
        networks.remove(docker, Observed(key, owner, "f", Phase.PRESENT, id=identity))
