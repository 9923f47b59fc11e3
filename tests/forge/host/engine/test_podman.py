"""The engine contract on a real Podman."""

import threading

import pytest

from forge.errors import OperationFailed
from forge.host.engine.host import ContainerHost
from forge.host.images.pull import ensure_image
from forge.plan.resources import ImageResource
from tests.forge.host.docker_lab import IMAGE, image, make_service, network, owner
from tests.forge.host.engine_contract import EngineContract
from tests.forge.kit.host_contract import free_port, lab, other_owner, program
from tests.forge.kit.small_registry import registry
from tests.kit.images import python_image

__all__ = ["free_port", "image", "lab", "make_service", "network", "other_owner", "owner", "program"]

pytestmark = [pytest.mark.docker, pytest.mark.long]  # test_platforms.py runs one lab on Podman in CI


@pytest.fixture(scope="module")
def engine(podman):
    python_image(podman, IMAGE)
    return podman


@pytest.fixture
def host(engine, tmp_path):
    return ContainerHost(tmp_path / "state", engine)


class TestPodman(EngineContract):
    def test_an_image_is_pulled(self, engine):
        with registry() as source:
            name = source.reference
            assert ensure_image(engine, ImageResource(name), print, threading.Event()) in source.blobs
            with pytest.raises(OperationFailed, match="cannot be pulled"):
                ensure_image(engine, ImageResource(f"{name}-missing"), print, threading.Event())
