"""From an installed wheel, an unprivileged user runs the grid-edge lab on real KIND and leaves nothing behind.

As with Docker Desktop, the host has no route to the lab network and no Linux-only calls.
"""

import json
import os
import re
import shutil
from collections.abc import Iterator

import pytest

from e2e.lab.grid_lab import EAST, GATEWAY_PORT
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.address_probe import AddressProbe
from tests.e2e.kit.grid_labs import shorten_expiry, substitute
from tests.forge.kit.desktop import block_host_to_bridge, without_linux_calls
from tests.kind.fixtures import left_over, use_test_node, with_buildx
from tests.kit import praxis_image
from tests.kit.guides import first_lab, shell
from tests.kit.installed import DAEMON, User, installed

pytestmark = pytest.mark.kind
SUBNET = "10.63.0.0/22"
LONG_SCENARIOS = ("control_plane_outage", "site_join", "workload_ingress", "api_fallback")
INIT, TOUR, REMOVE = first_lab()


@pytest.fixture(scope="module")
def user(docker, kind) -> Iterator[User]:
    with installed("docker") as user, block_host_to_bridge(SUBNET):
        user(INIT)
        config = user.lab / "forge.yaml"
        use_test_node(config, cold_start=True, announce_delay_s=30)
        substitute(config, r"\n  network:\n", rf"\g<0>    subnet: {SUBNET}\n")
        shorten_expiry(user.lab)
        praxis_image.base(docker, praxis_image.BASE)
        (user.home / "wheelhouse").rename(user.lab / "source/wheelhouse")
        with_buildx(user.home / ".docker")
        user.take_ownership()
        shutil.copy(kind.env["FORGE_KIND"], user.home / "venv/bin")
        os.link(docker.socket_path, user.home / "docker.sock")
        os.chown(user.home / "docker.sock", 0, DAEMON)  # like membership of the docker group
        user.env |= without_linux_calls(user.home) | {
            "DOCKER_HOST": f"unix://{user.home}/docker.sock",
            "GRID_BASE": praxis_image.BASE,
        }
        before = left_over(docker)
        try:
            user("praxis-forge up")
            yield user
        finally:
            user(REMOVE)
        assert left_over(docker) == before
        assert not (user.lab / ".forge").exists()


def test_forge_probes_load_balancers_that_the_host_cannot_reach(user, docker, kind):
    kubectl = f"kubectl --kubeconfig .forge/clusters/{EAST}/kubeconfig -n grid-system"
    service = json.loads(shell(f"{kubectl} get svc provider-gateway -o json", cwd=user.lab, env=kind.env))
    (ingress,) = service["status"]["loadBalancer"]["ingress"]
    assert "Network is unreachable" in user(f"! (: </dev/tcp/{ingress['ip']}/{GATEWAY_PORT}) 2>&1")
    probe = AddressProbe(docker, nodes.find(docker)[f"grid-{EAST}"])
    assert not all(probe.is_pending(ingress["ip"], GATEWAY_PORT) for _ in range(10))
    assert probe.is_pending(ingress["ip"], GATEWAY_PORT + 1)


@pytest.mark.long
def test_the_first_lab_guide(user):
    assert user(TOUR).count('"chat.completion"') == 2
    assert skipped_steps(user, "failover") == []


@pytest.mark.parametrize(
    "name", ["boundary", "failover", *(pytest.param(name, marks=pytest.mark.long) for name in LONG_SCENARIOS)]
)
def test_scenario_passes(user, name):
    user(f"grid-e2e run --config forge.yaml --only {name}")
    assert skipped_steps(user, name) == []


@pytest.mark.long
def test_the_verifier_fails_without_the_policies_that_isolate_the_models(user):
    file = user.lab / "policies/ingress.yaml"
    original = file.read_text()
    kept = [one for one in original.split("---\n") if not re.search("name: (default-deny|models-from)", one)]
    file.write_text("---\n".join(kept))
    try:
        said = user("! grid-e2e run --config forge.yaml --only boundary 2>&1")
    finally:
        file.write_text(original)
        user("praxis-forge up")
    assert "an unrelated pod connected to the model server" in said


def skipped_steps(user, name):
    (scenario,) = json.loads((user.lab / "e2e-report/report.json").read_text())["scenarios"]
    assert (scenario["name"], scenario["ok"], bool(scenario["skipped"])) == (name, True, False)
    return [step["title"] for step in scenario["steps"] if step.get("skipped")]
