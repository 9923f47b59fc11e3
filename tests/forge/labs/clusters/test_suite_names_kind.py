"""A test suite with kind's names as constants runs unchanged, and a user's own cluster of such a name is safe."""

from pathlib import Path

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kind.fixtures import left_over
from tests.kit.images import python_image

pytestmark = [pytest.mark.kind, pytest.mark.long]

IMAGE = "praxis.test/suite:dev"
SUITE = f"""
kubectl --context kind-hub get node hub-control-plane
kubectl --context kind-spoke get node spoke-control-plane
kind get kubeconfig --name spoke >spoke.config
kubectl --kubeconfig spoke.config --context kind-spoke get node spoke-control-plane
docker exec spoke-control-plane ctr -n k8s.io snapshots --snapshotter=native ls | grep Committed
docker exec spoke-control-plane crictl images -o json | grep {IMAGE}
"""
NATIVE = '[plugins."io.containerd.grpc.v1.cri".containerd]\n  snapshotter = "native"'


@pytest.fixture
def forge(docker, kind, tmp_path):
    path = f"{Path(kind.env['FORGE_KIND']).parent}:{kind.env['PATH']}"
    env = {**kind.env, "PATH": path, "XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_RUNTIME": "docker"}
    python_image(docker, IMAGE)
    clusters = [
        {"name": "hub", "nodeImage": kind.node_image},
        {"name": "spoke", "nodeImage": kind.node_image, "kindConfig": {"containerdConfigPatches": [NATIVE]}},
    ]
    write_lab(
        tmp_path,
        runtime={"clusterPrefix": ""},
        images=[{"name": IMAGE, "load": ["spoke"]}],
        clusters=clusters,
    )
    return ForkedForge(tmp_path, env, timeout_s=900)


def test_a_suite_finds_its_clusters_and_an_image_on_the_native_snapshotter(forge, docker):
    before = left_over(docker)
    forge("test", "--", "sh", "-ec", SUITE)
    assert left_over(docker) == before


def test_a_users_own_cluster_of_that_name_is_left_alone(forge, docker):
    labels = ["--label=io.x-k8s.kind.cluster=hub", "--label=io.x-k8s.kind.role=control-plane"]
    node = docker.run("create", "--name=hub-control-plane", *labels, IMAGE, "python3").strip()
    try:
        said = " ".join(forge("test", "--", "true", check=8).stderr.split())
        assert "kind delete cluster --name hub" in said
        forge("down", "-v")
        forge("gc")
    finally:
        docker.run("rm", node)
