"""The grid-edge lab fails over on KIND clusters that were made by hand, and `down` leaves them running."""

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import yaml

from e2e.lab.grid_lab import CLUSTERS
from e2e.scenarios import failover
from tests.e2e.kit.grid_labs import brought_up, copied, run_one, transcript
from tests.kind import metallb
from tests.kind.fixtures import require_built_node
from tests.kit.guides import shell
from tests.kit.praxis_image import prepared

pytestmark = [pytest.mark.kind, pytest.mark.long]
IMAGE = "praxis-grid/praxis:dev"
KIND_CONFIG = "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, networking: {apiServerAddress: 10.62.0.1}}"
POOL = """
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: own, namespace: metallb-system}
spec: {addresses: [10.62.N.1-10.62.N.9]}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: own, namespace: metallb-system}
"""


def create_cluster(folder, node_image, name):
    run = partial(shell, cwd=folder)
    kubectl = f"kubectl --kubeconfig {name}"
    run(
        f"$FORGE_KIND create cluster -n {name} --kubeconfig {name} --image {node_image} --config -",
        input=KIND_CONFIG,
    )
    run(f"{kubectl} apply -f -", input=metallb.manifest())
    run(f"docker save {IMAGE} | docker exec -i {name}-control-plane ctr -n k8s.io images import -")
    (folder / f"{name}.yaml").write_text(POOL.replace(".N.", f".{CLUSTERS.index(name) + 1}."))
    run(f"for _ in $(seq 60); do {kubectl} apply -f {name}.yaml && exit; sleep 2; done; exit 1")


@pytest.fixture
def config(docker, kind, tmp_path, monkeypatch):
    require_built_node("the MetalLB stand-in")
    config = copied(tmp_path)
    env = {
        "GRID_BASE": prepared(docker, tmp_path),
        "KIND_EXPERIMENTAL_DOCKER_NETWORK": "own",
        "KUBECONFIG": ":".join(str(tmp_path / name) for name in CLUSTERS),
        "XDG_STATE_HOME": str(tmp_path / "xdg"),
    }
    for name, value in {**kind.env, **env}.items():
        monkeypatch.setenv(name, value)
    arguments = "--build-arg BASE=$GRID_BASE --build-arg LEAN=1"
    shell(f"docker build -f grid/deploy/Containerfile {arguments} -t {IMAGE} .", cwd=tmp_path)
    shell("docker network create --subnet 10.62.0.0/22 own")
    forwarding = Path("/proc/sys/net/ipv4/ip_forward")  # of the tests' own network namespace
    before = forwarding.read_text()
    try:
        forwarding.write_text("1")
        with ThreadPoolExecutor() as pool:
            list(pool.map(partial(create_cluster, tmp_path, kind.node_image), CLUSTERS))
        yield config
    finally:
        forwarding.write_text(before)
        shell(f"$FORGE_KIND delete clusters {' '.join(CLUSTERS)}; docker network rm own")


def test_failover(config):
    document = yaml.safe_load(config.read_text())
    document["spec"]["clusters"] = [
        {"name": n, "driver": "existing", "context": f"kind-{n}"} for n in CLUSTERS
    ]
    config.write_text(json.dumps(document))
    with brought_up(config, "docker") as lab:
        record = run_one(lab, failover.SCENARIO)
        assert record.outcome.ok, transcript(record)
    for name in CLUSTERS:
        left = shell(f"kubectl --context kind-{name} get namespaces,crd,clusterroles -o name")
        assert "metallb-system" in left
        assert "grid" not in left
