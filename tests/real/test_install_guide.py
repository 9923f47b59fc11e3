"""The commands of the installation guide work on two real KIND clusters."""

import base64
import os
import shutil
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import pytest
import yaml

from tests.grid.kit.chart_sites import ask, edge_client, no_failed_request, presented
from tests.kind.fixtures import use_test_node
from tests.kit.guides import ROOT, blocks, shell
from tests.kit.praxis_image import prepared

pytestmark = [pytest.mark.kind, pytest.mark.long]

GUIDE = "docs/guides/grid/install-grid.md"
FIRST, FURTHER, REQUEST, RENEW, UPGRADE, UNINSTALL, CLUSTERS, MODEL_SERVER = blocks(GUIDE, "sh")
FROM_A_POD = """kubectl --context west -n grid-system exec deploy/grid-operator -- python3 -c '
import httpx
body = {"model": "west-model", "messages": [{"role": "user", "content": "Hi"}]}
print(httpx.post("http://consumer:8080/v1/chat/completions", json=body).text)'
"""
DIAGNOSE = """for site in east west; do
  k="kubectl --context $site -n grid-system --request-timeout=20s"
  echo "=== $site"; $k get pods,services -o wide; $k get events | tail -20
  $k get gridnetworks,gridsites,inferenceproviders -o jsonpath='{range .items[*]}{.metadata.name} {.status.conditions}{"\\n"}{end}'
  $k logs -l app.kubernetes.io/name --prefix --tail=12
done 2>&1 || true"""


class Checkout:
    """A copy of the checkout, in which the guide's commands run."""

    def __init__(self, folder, env):
        self.folder, self.env = folder, env

    def run(self, script):
        started = time.monotonic()
        try:
            return shell(script, cwd=self.folder, env=self.env)
        except AssertionError:
            self.diagnose()
            raise
        finally:
            if (took := time.monotonic() - started) > 5:
                print(f"{took:.0f} s: {script.splitlines()[0]}")  # noqa: T201

    def diagnose(self):
        print(shell(DIAGNOSE, cwd=self.folder, env=self.env))  # noqa: T201

    def get(self, site, what, path):
        return self.run(f"kubectl --context {site} -n grid-system get {what} -o jsonpath='{{{path}}}'")

    def address(self, site, service):
        return self.get(site, f"service {service}", ".status.loadBalancer.ingress[0].ip")

    def client(self, site):
        return edge_client(self.folder / "sites" / site, self.address(site, "edge"))

    def wait(self, look, passes):
        deadline = time.monotonic() + 150  # a kubelet may take 90 s to update a mounted Secret
        while not passes(seen := look()):
            if time.monotonic() > deadline:
                self.diagnose()
                pytest.fail(f"still {seen!r}")
            time.sleep(0.5)


@pytest.fixture(scope="module")
def checkout(docker, kind, tmp_path_factory):
    """Both sites, installed by the guide."""
    folder = tmp_path_factory.mktemp("guide")
    lab = yaml.safe_load(blocks(GUIDE, "yaml")[0])
    lab["spec"]["images"][0]["build"]["args"]["BASE"] = prepared(docker, folder)
    (folder / "forge.yaml").write_text(yaml.safe_dump(lab))
    use_test_node(folder / "forge.yaml")
    shutil.copytree(ROOT / "helm", folder / "helm", symlinks=True)
    env = {name: value for name, value in os.environ.items() if not name.upper().endswith("_PROXY")}
    env |= {**kind.env, "XDG_STATE_HOME": str(folder / "xdg"), "KUBECONFIG": str(folder / "none")}
    env["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{env['PATH']}"
    assert shutil.which("grid-admin", path=env["PATH"]), "install the project again to get grid-admin"
    checkout = Checkout(folder, env)
    try:
        checkout.run(CLUSTERS)
        env["KUBECONFIG"] = str(folder / ".forge/kubeconfig")
        argv = [*MODEL_SERVER.split(), "--admin-port=0"]
        with subprocess.Popen(argv, env=env, stdout=subprocess.DEVNULL) as server:
            try:
                checkout.run(FIRST)
                checkout.run(FURTHER)
                yield checkout
            finally:
                server.kill()
    finally:
        subprocess.run(["praxis-forge", "down"], cwd=folder, env=env, check=False, timeout=300)


def test_two_sites_answer_through_a_renewal_with_a_new_key(checkout):
    assert len((FIRST + FURTHER).splitlines()) == 9
    assert "chat.completion" in checkout.run(REQUEST)
    with checkout.client("east") as east, checkout.client("west") as west:
        requests = partial(ask, east, "west-model"), partial(ask, west, "east-model")
        checkout.wait(requests[0], "ok".__eq__)
        old_key = checkout.get("west", "secret site-tls", r".data.tls\.key")
        with no_failed_request(*requests):
            checkout.run(RENEW)
            # A change to a pod makes the kubelet update its volumes now.
            checkout.run("kubectl --context west -n grid-system annotate pods --all renewed=true")
            chain = base64.b64decode(checkout.get("west", "secret site-tls", r".data.tls\.crt")).decode()
            provider = checkout.address("west", "provider")
            checkout.wait(lambda: {presented(provider) in chain for _ in range(12)}, {True}.__eq__)
            checkout.wait(
                partial(checkout.get, "east", "gridsite west", ".status.publicCertPem"), chain.__eq__
            )
            checkout.run(
                "kubectl --context east wait gridsite west --for=condition=StateSigned --timeout=30s"
            )
        assert checkout.get("west", "secret site-tls", r".data.tls\.key") != old_key
        time.sleep(5)  # pooled connections expire, so the next requests shake hands with the new key
        assert [request() for request in requests] == ["ok", "ok"]


def test_upgrade_without_a_failed_request_and_uninstall(checkout):
    changes = "gateways.consumer=true,consumer.replicas=1"
    changes += "".join(f",{chart}.env.VERSION=two" for chart in ("operator", "provider", "edge"))
    before = checkout.run("kubectl --context west -n grid-system get pods -o name").split()
    address = checkout.address("west", "edge")

    def request():
        with edge_client(checkout.folder / "sites/west", address) as west:
            return ask(west, "west-model")

    checkout.wait(request, "ok".__eq__)
    with no_failed_request(request):
        checkout.run(UPGRADE.replace("helm/site", f"helm/site --set {changes}"))
        checkout.run(
            f"kubectl --context west -n grid-system wait --for=delete --timeout=2m {' '.join(before)}"
        )
    assert "chat.completion" in checkout.run(FROM_A_POD)

    checkout.run(UNINSTALL)
    assert "grid" not in checkout.run(
        "kubectl --context west get crd,clusterroles,clusterrolebindings,roles,pods -A -o name"
    )
