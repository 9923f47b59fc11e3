"""The Helm charts: bad values are refused, and their objects fit together."""

import json
import subprocess

import pytest
import yaml

from edge.telemetry.metrics import EdgeMetrics
from tests.kind import fetch
from tests.kit.guides import ROOT

pytestmark = pytest.mark.slow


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
    autoscaler["metadata"]["namespace"] = "default"  # the one that exists here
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
