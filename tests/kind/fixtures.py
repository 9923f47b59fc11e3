"""Run labs on real KIND: the `kind` fixture, and the two edits that a forge.yaml needs without a registry."""

import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from forge.host.engine import Engine
from forge.spec.files import FolderFiles
from forge.spec.load import read_tree
from forge.spec.parser.nodes import plain
from tests.kind import fetch, image, metallb, official
from tests.kit.docker_api import DockerApi

_NODE_FOR_RELEASES = "praxis.test/node:for-releases"


@dataclass(frozen=True, slots=True)
class Kind:
    """env: points praxis-forge at the test engine, kind, kubectl and helm."""

    env: Mapping[str, str]
    node_image: str = image.TAG


@pytest.fixture(scope="session")
def kind(docker: DockerApi) -> Kind:
    """The node image, imported into the test engine. Mark tests that use it `kind`."""
    if reason := unsupported():
        pytest.skip(reason)
    try:
        return prepare(docker)
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")


def unsupported() -> str | None:
    """Why this machine can run neither node, if so."""
    reason = None if official.is_chosen() else image.unsupported()
    return reason and f"{reason}; `make real-tools` has not fetched the official node"


def require_built_node(needed: str) -> None:
    """Skip the running test on the official node."""
    if official.is_chosen():
        pytest.skip(f"this machine runs the official KIND node, and the test needs {needed}")


def import_node(engine: Engine) -> None:
    """Give the engine a node image named image.TAG."""
    (official.load if official.is_chosen() else image.build)(engine)


def prepare(engine: DockerApi) -> Kind:
    import_node(engine)
    env = {
        "DOCKER_HOST": f"unix://{engine.socket_path}",
        "DOCKER_CONFIG": str(with_buildx(Path(engine.socket_path).with_name("client"))),
        "FORGE_KIND": str(fetch.kind("sid" if official.is_chosen() else "trixie")),  # not older than the node
        "PATH": f"{fetch.kubernetes()}{os.pathsep}{os.environ['PATH']}",
    }
    return Kind(env)


def node_for_releases(engine: Engine) -> str:
    """Add the node image whose crictl does not lag, and return its name. Releases load no image into the other."""
    recipe = f"FROM {image.TAG}\nENV CRICTL_LAGS=no\n"
    engine.run(
        "build", f"--tag={_NODE_FOR_RELEASES}", "-", stdin=recipe.encode(), env={"DOCKER_BUILDKIT": "0"}
    )
    return _NODE_FOR_RELEASES


def with_buildx(folder: Path) -> Path:
    """Make *folder* a Docker client's configuration that has the buildx plug-in, as users' clients do."""
    plugin = folder / "cli-plugins/docker-buildx"
    if not plugin.exists():
        plugin.parent.mkdir(parents=True)
        shutil.copy(fetch.docker() / "docker-buildx", plugin)  # another user cannot follow a link to it
    return folder


def expanded(config: Path) -> dict:
    """A forge.yaml as one plain document, which need not be valid."""
    return plain(read_tree(config.read_bytes(), str(config), FolderFiles(config.parent))[0])


def use_test_node(
    config: Path, manifest: str | None = None, node: str = image.TAG, **metallb_options: int
) -> None:
    """Rewrite a forge.yaml to use the test node and its MetalLB, or the real one of a *manifest*.

    The options are for the stand-in.
    """
    document = expanded(config)
    for cluster in document["spec"]["clusters"]:
        cluster["nodeImage"] = node
    document["spec"]["network"]["loadBalancer"]["manifest"] = {"path": "metallb.yaml"}
    if official.is_chosen():
        manifest = manifest or official.manifest()
    if manifest is not None:
        loaded = [{"name": name, "load": ["all"]} for name in official.images(manifest)]
        document["spec"]["images"] = [*document["spec"].get("images", ()), *loaded]
    else:
        manifest = metallb.manifest(**metallb_options)
    config.with_name("metallb.yaml").write_text(manifest)
    config.write_text(yaml.safe_dump(document, sort_keys=False))


def left_over(engine: DockerApi) -> dict[str, list[str]]:
    """The engine's containers, networks and volumes, to show that a lab left none behind."""
    networks = [n["Name"] for n in engine.get("/networks") if n["Name"] not in ("bridge", "host", "none")]
    volumes = [v["Name"] for v in engine.get("/volumes")["Volumes"] or ()]
    containers = [c["Names"][0] for c in engine.get("/containers/json", {"all": True})]
    return {"containers": sorted(containers), "networks": sorted(networks), "volumes": sorted(volumes)}
