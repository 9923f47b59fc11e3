"""Run labs on real KIND: the `kind` fixture, and the two edits that a forge.yaml needs without a registry."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.kind import fetch, image, metallb
from tests.kit.docker_api import DockerApi


@dataclass(frozen=True, slots=True)
class Kind:
    """env: points praxis-forge at the test engine, kind, kubectl and helm."""

    env: Mapping[str, str]
    node_image: str = image.TAG


@pytest.fixture(scope="session")
def kind(docker: DockerApi) -> Kind:
    """The node image, imported into the test engine. Mark tests that use it `kind`."""
    if reason := image.unsupported():
        pytest.skip(reason)
    try:
        return prepare(docker)
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")


def prepare(engine: DockerApi) -> Kind:
    image.build(engine)
    env = {
        "DOCKER_HOST": f"unix://{engine.socket_path}",
        "DOCKER_BUILDKIT": "0",
        "FORGE_KIND": str(fetch.kind("trixie")),
        "PATH": f"{fetch.kubernetes()}{os.pathsep}{os.environ['PATH']}",
    }
    return Kind(env)


def use_test_node(config: Path, **metallb_options: int) -> None:
    """Rewrite a forge.yaml to use the test node image and the MetalLB stand-in."""
    document = yaml.safe_load(config.read_text())
    for cluster in document["spec"]["clusters"]:
        cluster["nodeImage"] = image.TAG
    document["spec"]["network"]["loadBalancer"]["manifest"] = {"path": "metallb.yaml"}
    config.with_name("metallb.yaml").write_text(metallb.manifest(**metallb_options))
    config.write_text(yaml.safe_dump(document, sort_keys=False))


def left_over(engine: DockerApi) -> dict[str, list[str]]:
    """The engine's containers, networks and volumes, to show that a lab left none behind."""
    networks = [n["Name"] for n in engine.get("/networks") if n["Name"] not in ("bridge", "host", "none")]
    volumes = [v["Name"] for v in engine.get("/volumes")["Volumes"] or ()]
    containers = [c["Names"][0] for c in engine.get("/containers/json", {"all": True})]
    return {"containers": sorted(containers), "networks": sorted(networks), "volumes": sorted(volumes)}
