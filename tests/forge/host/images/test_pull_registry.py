"""Pulls from a local registry: progress, login, errors and cancellation."""

import base64
import json
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.errors import Interrupted, OperationFailed
from forge.host.engine.host import ContainerHost
from forge.host.images.pull import ensure_image
from forge.plan.resources import ImageResource
from forge.plan.values import Key
from tests.forge.kit.small_registry import Registry, registry
from tests.kit.docker_api import DockerApi
from tests.kit.docker_engine import installed_docker  # noqa: F401 - a fixture
from tests.kit.eventually import eventually

pytestmark = pytest.mark.docker

IMAGE = Key("image", "app")


@pytest.fixture
def host(docker: DockerApi, tmp_path: Path) -> ContainerHost:
    return ContainerHost(tmp_path / "state", docker)


@pytest.fixture
def shop() -> Iterator[Registry]:
    """A registry without authentication."""
    with registry() as it:
        yield it


@pytest.fixture(autouse=True)
def docker_config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty Docker config, so the developer's registry logins are not used."""
    folder = tmp_path / "docker-config"
    folder.mkdir()
    monkeypatch.setenv("DOCKER_CONFIG", str(folder))
    return folder


def pull(host: ContainerHost, reference: str, cancel: threading.Event | None = None) -> list[str]:
    """Ensure that the image is present and return the progress messages."""
    said: list[str] = []
    assert host.ensure_image(IMAGE, ImageResource(reference), said.append, cancel or threading.Event())
    return said


def test_a_missing_image_is_pulled_once(host: ContainerHost, docker: DockerApi, shop: Registry) -> None:
    assert pull(host, shop.reference)[0] == "pulling"
    assert pull(host, shop.reference) == []
    docker.delete(f"/images/{shop.reference}")


@pytest.mark.long
def test_a_pull_reports_progress(host: ContainerHost, docker: DockerApi, shop: Registry) -> None:
    said = threading.Event()
    shop.hold.set()

    def progress(line: str) -> None:
        if line == "pulling, 2 of 3 MB":
            said.set()
            shop.hold.clear()

    assert host.ensure_image(IMAGE, ImageResource(shop.reference), progress, threading.Event())
    assert said.is_set()
    docker.delete(f"/images/{shop.reference}")


@pytest.mark.long
def test_a_cancelled_pull_is_aborted_in_the_engine(
    host: ContainerHost, docker: DockerApi, shop: Registry
) -> None:
    cancel = threading.Event()
    shop.hold.set()

    def progress(line: str) -> None:
        if line == "pulling, 2 of 3 MB":  # a pull cancelled before its first byte may continue silently
            cancel.set()

    with pytest.raises(Interrupted):
        host.ensure_image(IMAGE, ImageResource(shop.reference), progress, cancel)
    eventually(lambda: shop.sending, lambda count: count == 0)
    assert docker.find(f"/images/{shop.reference}/json") is None


def test_a_failure_in_mid_pull_is_reported(host: ContainerHost, shop: Registry) -> None:
    shop.blobs.clear()
    with pytest.raises(OperationFailed, match="cannot be pulled"):
        pull(host, shop.reference)


def test_an_unknown_image_says_so(host: ContainerHost, shop: Registry) -> None:
    with pytest.raises(OperationFailed, match="cannot be pulled") as failed:
        pull(host, shop.reference.replace("v1", "v2"))
    assert (failed.value.code, failed.value.is_transient) == ("FG0307", False)


def test_an_unreachable_registry_is_reported(host: ContainerHost) -> None:
    with pytest.raises(OperationFailed, match="connection refused") as failed:
        pull(host, "127.0.0.1:1/lab/app:v1")
    assert "docker load" in failed.value.hint


def test_a_private_registry_rejects_anonymous_pulls(host: ContainerHost) -> None:
    with registry("me:secret") as shop, pytest.raises(OperationFailed, match="cannot be pulled"):
        pull(host, shop.reference)


@pytest.mark.parametrize("refusal", [None, 403, 429], ids=["basic", "private", "rate limit"])
def test_the_docker_commands_login_is_used(
    host: ContainerHost, docker: DockerApi, docker_config: Path, refusal: int | None
) -> None:
    with registry("me:secret") as shop:
        shop.refusal = refusal
        auth = {"auth": base64.b64encode(b"me:secret").decode()}
        text = json.dumps({"auths": {f"127.0.0.1:{shop.port}": auth}})
        (docker_config / "config.json").write_text(text, encoding="utf-8")
        assert pull(host, shop.reference) == ["pulling", "pulling with the docker command's login"]
        docker.delete(f"/images/{shop.reference}")


def test_a_wrong_login_says_so(host: ContainerHost, docker_config: Path) -> None:
    with registry("me:secret") as shop:
        auth = {"auth": base64.b64encode(b"me:wrong").decode()}
        text = json.dumps({"auths": {f"127.0.0.1:{shop.port}": auth}})
        (docker_config / "config.json").write_text(text, encoding="utf-8")
        with pytest.raises(OperationFailed, match="cannot be pulled") as failed:
            pull(host, shop.reference)
    assert "wrong" not in str(failed.value)


@pytest.mark.long
@pytest.mark.parametrize("store", ["docker", "installed_docker"])
def test_an_image_that_is_present_for_another_platform_is_pulled(request, monkeypatch, shop, store):
    engine = request.getfixturevalue(store)
    reference = shop.reference.replace(":v1", ":multi")
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")  # only the plan may apply it

    def is_pulled(platform):
        said = []
        ensure_image(engine, ImageResource(reference, platform=platform), said.append, threading.Event())
        return bool(said)

    assert is_pulled(None)
    assert not is_pulled("linux/amd64")
    assert is_pulled("linux/arm64")
    assert not is_pulled("linux/aarch64")
    with pytest.raises(OperationFailed, match="for linux/riscv64 and cannot be pulled"):
        is_pulled("linux/riscv64")
    assert engine.containers(("ancestor", reference)) == []
    engine.run("rmi", reference)
