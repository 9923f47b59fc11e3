"""The Helm charts: bad values are refused, and the installation guide works on real KIND."""

from __future__ import annotations

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import yaml

from edge.telemetry.metrics import EdgeMetrics
from tests.kind import fetch
from tests.kind.fixtures import use_test_node
from tests.kit.guides import ROOT, blocks, shell
from tests.kit.praxis_forge import Forge
from tests.kit.praxis_image import prepared

GUIDE = "docs/guides/install-grid.md"
IMAGE = "praxis.test/charts:dev"
CLUSTER = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: charts}
spec:
  runtime: {provider: docker, clusterPrefix: charts}
  network: {crossCluster: true, loadBalancer: {type: metallb}}
  images:
    - name: %s
      build: {context: ., file: grid/deploy/Containerfile, args: {BASE: "%s", LEAN: "1"}}
      load: all
  clusters: %s
"""
FROM_A_POD = """kubectl -n grid-system exec deploy/grid-operator -- python3 -c '
import httpx
body = {"model": "demo", "messages": [{"role": "user", "content": "Hi"}]}
print(httpx.post("http://consumer:8080/v1/chat/completions", json=body).text)'
"""


def render(chart, values):
    argv = [
        fetch.kubernetes() / "helm",
        "template",
        "one",
        ROOT / chart / "deploy",
        "-n",
        "other",
        "--set",
        values,
    ]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


@pytest.mark.apiserver
@pytest.mark.parametrize(
    ("chart", "values", "message"),
    [
        ("grid", "replicas=1", "site"),
        ("grid", "site=a,replica=1", "replica"),
        ("edge", "profile=public", "profile"),
        ("edge", "profile=edge", "localSiteName"),
        ("edge", "profile=provider", "trustedPeers"),
        ("edge", "site=a,routing.spread=leastconn", "least_request"),
        ("edge", "site=a,routing.spillToExternal=true", "spillToExternal"),
        ("edge", "site=a,profile=consumer,routing.prefix_affinity=true", "needs a key"),
        ("edge", "site=a,autoscaling.enabled=true,autoscaling.maxReplicas=1", "at least replicas"),
        (
            "edge",
            "site=a,autoscaling.enabled=true,autoscaling.openStreams=0,autoscaling.queueLength=0",
            "set one of",
        ),
    ],
)
def test_bad_values_are_refused(chart, values, message):
    done = render(chart, values)
    assert done.returncode == 1
    assert message in done.stderr


@pytest.mark.apiserver
@pytest.mark.parametrize("chart", ["grid", "edge"])
def test_the_monitor_and_budget_select_the_pods_in_any_namespace(chart):
    text = render(chart, "site=a,serviceMonitor.enabled=true").stdout
    assert "grid-system" not in text
    objects = list(filter(None, yaml.safe_load_all(text)))
    spec = {found["kind"]: found.get("spec") for found in objects}
    (service,) = (
        o for o in objects if o["metadata"].get("labels") == spec["ServiceMonitor"]["selector"]["matchLabels"]
    )
    labels = spec["Deployment"]["template"]["metadata"]["labels"].items()
    assert service["spec"]["selector"].items() <= labels
    assert spec["PodDisruptionBudget"]["selector"]["matchLabels"].items() <= labels


@pytest.mark.apiserver
def test_the_autoscaler_owns_the_replicas_and_uses_metrics_that_the_gateway_has(control_plane):
    values = "site=a,routing.prefix_affinity=true,autoscaling.enabled=true,autoscaling.firstTokenMs=2500"
    text = render("edge", values).stdout
    objects = {found["kind"]: found for found in yaml.safe_load_all(text) if found}
    autoscaler = objects["HorizontalPodAutoscaler"]
    control_plane.run("kubectl", "create", "--dry-run=server", "-f", "-", stdin=json.dumps(autoscaler))
    assert "replicas" not in objects["Deployment"]["spec"]
    names = [each["pods"]["metric"]["name"] for each in autoscaler["spec"]["metrics"]]
    exported = EdgeMetrics().metrics.scrape().decode()
    assert [each["pods"]["target"]["averageValue"] for each in autoscaler["spec"]["metrics"]] == [
        "2.5",
        "500",
        "128",
    ]
    assert all(f"# TYPE {name} " in exported for name in names)
    filters = yaml.safe_load(objects["ConfigMap"]["data"]["praxis.yaml"])["filter_chains"][0]["filters"]
    (route,) = (each for each in filters if each["filter"] == "grid_route")
    assert (route["spread"], route["prefix_affinity"]) == ("least_request", True)


@pytest.fixture
def run(docker, kind, tmp_path, sites):
    """Run scripts in a copy of the checkout, with a context for each site's cluster, which has the image."""
    clusters = json.dumps([{"name": site} for site in sites])
    (tmp_path / "forge.yaml").write_text(CLUSTER % (IMAGE, prepared(docker, tmp_path), clusters))
    use_test_node(tmp_path / "forge.yaml")
    forge = Forge(tmp_path, {**kind.env, "XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=900)
    kubeconfigs = [f"{tmp_path}/.forge/clusters/{site}/kubeconfig" for site in sites]
    env = {**os.environ, **kind.env, "IMAGE": IMAGE, "KUBECONFIG": ":".join(kubeconfigs)}
    run = partial(shell, cwd=tmp_path, env=env)
    try:
        forge("up")
        for site, kubeconfig in zip(sites, kubeconfigs, strict=True):
            config = f"kubectl --kubeconfig {kubeconfig} config"
            run(f"{config} rename-context $({config} current-context) {site}")
        yield run
    finally:
        forge("export", "logs", "logs", check=None)
        forge("down")


@pytest.mark.kind
@pytest.mark.long
@pytest.mark.parametrize("sites", [["east"]])
def test_install_upgrade_without_a_failed_request_and_uninstall(run):
    *install, _, upgrade, uninstall = blocks(GUIDE, "sh")
    assert "chat.completion" in run("".join(install))
    assert "chat.completion" in run(FROM_A_POD)

    pods = "kubectl -n grid-system get pods -o name"
    before, request = run(pods).split(), install[-1].partition("\n\n")[2]
    with ThreadPoolExecutor() as pool:
        rollout = pool.submit(run, upgrade.replace("--set ", "--set env.VERSION=two,"))
        while not rollout.done():
            assert "chat.completion" in run(f"{request}sleep 0.2")
        rollout.result()
    run(f"kubectl -n grid-system wait --for=delete --timeout=2m {' '.join(before)}")
    assert "chat.completion" in run(request)

    run(uninstall)
    assert "grid" not in run("kubectl get crd,clusterroles,clusterrolebindings,roles,pods -A -o name")


@pytest.mark.kind
@pytest.mark.long
@pytest.mark.parametrize("sites", [["east", "west"]])
def test_a_joined_cluster_answers_when_the_local_model_server_is_gone(run):
    keys, *steps, join, _, _ = blocks(GUIDE, "sh")
    east = "".join(steps)
    west = "kubectl config use-context west\n" + east.replace("SITE=east", "SITE=west")
    assert run(keys + east + west + join).count('"chat.completion"') == 2

    request = steps[-1].partition("\n\n")[2]
    for site in ("east", "west"):
        run(f"kubectl config use-context {site}; kubectl -n default scale deployment sim --replicas=0")
        run("kubectl -n default wait --for=delete pod -l app=sim --timeout=1m")
        assert "chat.completion" in run(request)
        assert "chat.completion" in run(FROM_A_POD)
        run("kubectl -n default scale deployment sim --replicas=1")
        run("kubectl wait inferenceprovider sim --for=jsonpath='{.status.phase}'=Available --timeout=1m")
