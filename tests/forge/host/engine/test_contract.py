"""The engine contract on a real Docker."""

from __future__ import annotations

import pytest

from forge.host.engine.host import ContainerHost
from tests.forge.host.docker_lab import IMAGE, host, image, make_service, network, owner
from tests.forge.host.engine_contract import EngineContract
from tests.forge.kit.host_contract import free_port, lab, other_owner, program
from tests.kit.docker_engine import installed_docker
from tests.kit.images import python_image

__all__ = [
    "free_port",
    "host",
    "image",
    "installed_docker",
    "lab",
    "make_service",
    "network",
    "other_owner",
    "owner",
    "program",
]

pytestmark = pytest.mark.docker


@pytest.fixture
def engine(docker):
    return docker


class TestContract(EngineContract):
    pass


@pytest.mark.long
class TestInstalledEngine(EngineContract):
    @pytest.fixture
    def engine(self, installed_docker):
        return installed_docker

    @pytest.fixture
    def host(self, engine, tmp_path):
        python_image(engine, IMAGE)
        return ContainerHost(tmp_path / "state", engine)
