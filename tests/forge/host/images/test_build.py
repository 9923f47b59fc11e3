"""Build progress, Containerfile lookup and builder selection."""

import threading
from pathlib import Path

import pytest

from forge.errors import OperationFailed, ToolMissing
from forge.host.images import build
from forge.host.images.build_flags import build_flags
from forge.plan.resources import BuildCredential, BuildRecipe, ImageResource, Secret


@pytest.mark.parametrize(
    ("line", "told"),
    [
        pytest.param("Step 2/5 : RUN make all", ["step 2/5: RUN make all"], id="the older builder"),
        pytest.param("#7 [2/5] RUN make", ["step 2/5: RUN make"], id="BuildKit"),
        pytest.param("#7 [build 2/5] RUN make", ["step 2/5: RUN make"], id="BuildKit, of a stage"),
        pytest.param("[1/2] STEP 2/5: RUN make", ["step 2/5: RUN make"], id="Podman"),
        pytest.param("#7 0.123 compiling", [], id="output of a step"),
        pytest.param("Step 1/1 : RUN " + "x" * 200, ["step 1/1: RUN " + "x" * 66], id="a long one is cut"),
    ],
)
def test_build_steps_are_reported(line: str, told: list[str]) -> None:
    found: list[str] = []
    tell = build.step_reporter(found.append)
    tell(line)
    tell(line)
    assert found == told


@pytest.mark.parametrize(
    ("names", "found"),
    [
        pytest.param(["Dockerfile"], "Dockerfile", id="one"),
        pytest.param(["Containerfile", "Dockerfile"], "Containerfile", id="both"),
    ],
)
def test_containerfile_lookup(tmp_path: Path, names: list[str], found: str) -> None:
    for name in names:
        (tmp_path / name).touch()
    assert build.containerfile("app", BuildRecipe(str(tmp_path))) == tmp_path / found
    named = BuildRecipe(str(tmp_path), file="/elsewhere/File")
    assert build.containerfile("app", named) == Path("/elsewhere/File")


def test_a_context_without_a_containerfile_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OperationFailed, match="no Containerfile and no Dockerfile"):
        build.containerfile("app", BuildRecipe(str(tmp_path)))


@pytest.mark.docker
@pytest.mark.parametrize("works", [True, False])
def test_buildkit_is_used_if_its_plugin_works(docker, tmp_path: Path, monkeypatch, works: bool) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    plugin = tmp_path / "cli-plugins" / "docker-buildx"
    plugin.parent.mkdir()
    plugin.touch(mode=0o755)
    plugin.write_text("""#!/bin/sh\necho '{"SchemaVersion": "0.1.0", "Vendor": "test"}'""" if works else "")
    assert build.has_buildx(docker) is works


def test_a_secrets_value_travels_in_the_environment() -> None:
    recipe = BuildRecipe("/app", secrets=(BuildCredential("npm", value=Secret("canary")),))
    flags = build_flags("app", recipe)
    assert flags.argv == ["--secret", "id=npm,env=FORGE_BUILD_SECRET_0"]
    assert flags.env == {"FORGE_BUILD_SECRET_0": "canary"}


def test_a_missing_secret_file_is_named(tmp_path: Path) -> None:
    recipe = BuildRecipe("/app", secrets=(BuildCredential("npm", str(tmp_path / "gone")),))
    with pytest.raises(OperationFailed, match=r"secret npm needs the file .*gone"):
        build_flags("app", recipe)


@pytest.mark.docker
def test_a_build_with_a_secret_asks_for_buildx(docker, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    broken_plugin = tmp_path / "cli-plugins" / "docker-buildx"
    broken_plugin.parent.mkdir()
    broken_plugin.touch(mode=0o755)
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    recipe = BuildRecipe(str(tmp_path), secrets=(BuildCredential("npm", value=Secret("canary")),))
    with pytest.raises(ToolMissing, match="needs Docker's buildx plugin") as raised:
        build.build_image(docker, ImageResource("app", build=recipe), lambda _: None, threading.Event())
    assert raised.value.code == "FG0982"
