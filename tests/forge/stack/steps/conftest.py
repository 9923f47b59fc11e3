"""Stack fixtures on a real embedded cluster and on a fake one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.host.kube.client import KubernetesClient, open_kube
from tests.forge.kit.embedded_node import EmbeddedNode, running_node
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.stack.step_lab import StepLab, reach


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedNode]:
    with running_node(tmp_path_factory.mktemp("node")) as started:
        yield started


@pytest.fixture(scope="package")
def kube(node: EmbeddedNode) -> Iterator[KubernetesClient]:
    kube = open_kube(reach(node.cluster), "east")
    yield kube
    kube.close()


@pytest.fixture
def lab(tmp_path: Path, node: EmbeddedNode, kube: KubernetesClient) -> StepLab:
    """A lab on the real cluster, with a pool inside the cluster's LoadBalancer range."""
    pool = f"{node.balanced}.100-{node.balanced}.109"
    return StepLab(tmp_path, lambda _: kube, {"east": reach(node.cluster)}, {"east": pool})


@pytest.fixture
def fake(tmp_path: Path) -> tuple[StepLab, FakeCluster]:
    """A lab on an in-memory cluster."""
    cluster = FakeCluster()
    return StepLab(tmp_path, lambda name: FakeKube(cluster, name)), cluster
