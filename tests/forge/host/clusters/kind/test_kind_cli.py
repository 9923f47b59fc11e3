"""The kind command's configuration, environment and progress."""

import json
from pathlib import Path

import pytest

from forge.errors import ToolMissing
from forge.host.clusters.kind import kind_cli
from forge.host.engine import Engine
from forge.plan.resources import ClusterResource, Driver

WANTED = ClusterResource("east", "forge-east", Driver.KIND)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        pytest.param({}, {"nodes": [{"role": "control-plane"}]}, id="one node"),
        pytest.param(
            {"control_planes": 2, "workers": 1},
            {"nodes": [{"role": "control-plane"}, {"role": "control-plane"}, {"role": "worker"}]},
            id="several",
        ),
        pytest.param(
            {"kind_config": {"networking": {"podSubnet": "10.1.0.0/16"}}},
            {"networking": {"podSubnet": "10.1.0.0/16"}, "nodes": [{"role": "control-plane"}]},
            id="more is passed on",
        ),
        pytest.param(
            {"workers": 3, "kind_config": {"nodes": ({"role": "control-plane", "labels": {"a": "b"}},)}},
            {"nodes": [{"role": "control-plane", "labels": {"a": "b"}}]},
            id="nodes of the file's own",
        ),
        pytest.param(
            {"kind_config": {"kind": "Else", "apiVersion": "else/v1", "name": "else"}},
            {"nodes": [{"role": "control-plane"}]},
            id="what it is and is called stays ours",
        ),
    ],
)
def test_the_configuration(fields: dict[str, object], expected: dict[str, object]) -> None:
    wanted = ClusterResource("east", "forge-east", Driver.KIND, **fields)  # type: ignore[arg-type]  # of a table
    own = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "name": "forge-east"}
    found = json.loads(kind_cli.configuration(wanted))
    found.pop("kubeadmConfigPatches")
    assert found == own | expected


def test_the_files_kubeadm_patches_override_forges() -> None:
    config = {"kubeadmConfigPatches": ("kind: Mine",)}
    wanted = ClusterResource("east", "forge-east", Driver.KIND, kind_config=config)
    *ours, last = json.loads(kind_cli.configuration(wanted))["kubeadmConfigPatches"]
    assert "kube-api-qps" in ours[0]
    assert ["ECDSA" in patch for patch in ours[1:]] == [True, True, False]
    assert last == "kind: Mine"


@pytest.mark.parametrize(
    ("config", "count"),
    [
        pytest.param({}, 3, id="as counted"),
        pytest.param({"nodes": [{"role": "control-plane"}]}, 1, id="as the file lists them"),
    ],
)
def test_how_many_nodes_are_waited_for(config: dict[str, object], count: int) -> None:
    wanted = ClusterResource("east", "forge-east", Driver.KIND, workers=2, kind_config=config)
    assert kind_cli.node_count(wanted) == count


def test_without_a_network_plugin_no_node_is_waited_for() -> None:
    plain = ClusterResource("east", "forge-east", Driver.KIND)
    bare = ClusterResource(
        "east", "forge-east", Driver.KIND, kind_config={"networking": {"disableDefaultCNI": True}}
    )
    assert kind_cli.has_default_cni(plain)
    assert not kind_cli.has_default_cni(bare)


def test_the_callers_environment_cannot_redirect_kind() -> None:
    outer = {
        "PATH": "/bin",
        "HOME": "/home/me",
        "DOCKER_HOST": "tcp://elsewhere",
        "DOCKER_CONFIG": "/config",
        "KIND_EXPERIMENTAL_PROVIDER": "podman",
        "KIND_EXPERIMENTAL_PODMAN_NETWORK": "other",
        "KIND_EXPERIMENTAL_CONTAINERD_SNAPSHOTTER": "native",
        "KUBECONFIG": "/home/me/.kube/config",
        "no_proxy": ".corp",
        "HTTPS_PROXY": "http://proxy",
    }
    assert kind_cli.environment(outer, Engine("docker", "/run/docker.sock"), "lab-net") == {
        "PATH": "/bin",
        "HOME": "/home/me",
        "DOCKER_CONFIG": "/config",
        "HTTPS_PROXY": "http://proxy",
        "no_proxy": ".corp",
        "KIND_EXPERIMENTAL_CONTAINERD_SNAPSHOTTER": "native",
        "DOCKER_HOST": "unix:///run/docker.sock",
        "KIND_EXPERIMENTAL_PROVIDER": "docker",
        "KIND_EXPERIMENTAL_DOCKER_NETWORK": "lab-net",
    }


@pytest.mark.parametrize("named", ["", "FORGE_KIND"])
def test_kind_is_found_on_path_or_by_name(tmp_path: Path, named: str) -> None:
    binary = tmp_path / "kind"
    binary.write_text("")
    binary.chmod(0o755)
    environ = {named: str(binary), "PATH": "/nowhere"} if named else {"PATH": str(tmp_path)}
    assert kind_cli.program(environ) == str(binary)


@pytest.mark.parametrize(
    ("environ", "why"),
    [
        pytest.param({"PATH": "/nowhere"}, "no kind on PATH", id="nowhere"),
        pytest.param({"PATH": "/bin", "FORGE_KIND": "/no/kind"}, "names '/no/kind'", id="wrongly named"),
    ],
)
def test_a_missing_kind_binary_gives_advice(environ: dict[str, str], why: str) -> None:
    with pytest.raises(ToolMissing, match=why) as missing:
        kind_cli.program(environ)
    assert (missing.value.code, missing.value.exit_code) == ("FG0700", 7)


def test_each_progress_step_is_reported_once() -> None:
    told: list[str] = []
    tell = kind_cli.progress_parser(told.append, {"Preparing nodes": lambda: told.append("hook")})
    for line in (
        'Creating cluster "east" ...',
        " • Preparing nodes 📦 📦   ...",
        " ✓ Preparing nodes 📦 📦 ",
        " • Writing configuration 📜  ...",
        " ✗ Starting control-plane 🕹️",
    ):
        tell(line)
    assert told == ["preparing nodes", "hook", "writing configuration", "starting control-plane"]
