"""The sweep on real KIND, and the evidence that the kernel's counters give for a partition."""

import json
import secrets

import httpx
import pytest

from forge.api import open_lab
from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.sweeps import HEAD, replicated, sweep_rows
from tests.kind import image
from tests.kit.images import python_image
from tests.kit.ports import free_port

pytestmark = [pytest.mark.kind, pytest.mark.long]

PYTHON = "praxis.test/swept:1"
SERVE = ["python3", "-m", "http.server", "8000"]
WEB = "dev/default/deployment/web"
DB = "dev/default/statefulset/db"
CALL = "import socket, sys; socket.create_connection((sys.argv[1], 8000), 1)"


@pytest.fixture(scope="module")
def forge(docker, kind, tmp_path_factory):
    python_image(docker, PYTHON)
    folder = tmp_path_factory.mktemp("swept")
    name = f"swept-{secrets.token_hex(3)}"
    node_port = {"bindAddress": "127.0.0.1", "host": free_port(), "container": 30080}
    steps = [{"type": "manifest", "path": "all.yaml"}]
    steps.append({"type": "wait", "resource": "deployment/web", "condition": "available"})
    side = {
        "image": PYTHON,
        "network": "environment",
        "args": SERVE,
        "init": True,
        "ports": ["127.0.0.1::8000"],
    }
    spec = {
        "runtime": {"clusterPrefix": name},
        "network": {"loadBalancer": {"type": "none"}},
        "images": [{"name": PYTHON, "load": ["all"]}],
        "clusters": [{"name": "dev", "nodeImage": image.TAG, "stacks": ["all"], "ports": [node_port]}],
        "stacks": {"all": {"steps": steps}},
        "services": [{"name": "left", **side}, {"name": "right", **side}],
    }
    manifests = [replicated("web", PYTHON, SERVE, node_port=30080)]
    manifests.append(replicated("db", PYTHON, SERVE, kind="StatefulSet", replicas=2))
    config = json.dumps(HEAD | {"metadata": {"name": name}, "spec": spec})
    write_files(folder, {"forge.yaml": config, "all.yaml": "---\n".join(manifests)})
    forge = ForkedForge(
        folder, {**kind.env, "XDG_STATE_HOME": str(folder / "xdg"), "FORGE_RUNTIME": "docker"}, 900
    )
    forge.url = f"http://127.0.0.1:{node_port['host']}/"
    try:
        forge("up")
        yield forge
    finally:
        forge("down")


def test_three_replicas_survive_the_loss_of_one(forge):
    rows, _ = sweep_rows(
        forge, f"--url={forge.url}", "--hold=8s", "web", "kill:web", "kill:db", "partition:dev"
    )
    outcomes = {name: row["outcome"] for name, row in rows.items()}
    assert outcomes.pop(f"pause:{WEB}") == "recovered"  # its readiness probe takes it out
    assert outcomes.pop(f"kill:{WEB}") in ("unaffected", "recovered")
    assert outcomes == {
        "partition:dev": "skipped",
        f"kill:{DB}/db-0": "unaffected",
        f"kill:{DB}/db-1": "unaffected",
    }


@pytest.mark.parametrize("target", ["left", "dev"])
def test_a_partition_around_the_entrance_counts_once_it_has_dropped_a_packet(
    forge, kind, monkeypatch, target
):
    for name, value in forge.env.items():
        monkeypatch.setenv(name, value)
    with open_lab(forge.folder) as lab:
        url = forge.url if target == "dev" else f"http://{lab.address('left')}/"
        peer = f"{lab.spec().runtime.cluster_prefix}-dev-control-plane" if target == "dev" else "left"
        traffic = lab.traffic(lambda: httpx.get(url, timeout=20, trust_env=False), timeout=20, rate=4)
        with traffic, lab.fault.partition(target):
            traffic.wait(4)
            with pytest.raises(AssertionError, match="undecided"):
                traffic.assert_no_failures()
            assert "timed out" in lab.exec("right", "python3", "-c", CALL, peer, check=False).stderr
        if target == "dev":
            traffic.assert_no_failures()
        else:  # a test that has asked for a service's address may have meant its own requests
            with pytest.raises(AssertionError, match="own connection to left was not affected"):
                traffic.assert_no_failures()
