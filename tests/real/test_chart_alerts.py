"""The charts' alerts fire in promtool, on series with the labels that the charts' ServiceMonitors produce."""

import re
import subprocess

import pytest
import yaml

from tests.e2e.kit.fleet_labs import FLEET
from tests.kit.guides import ROOT
from tests.real.charts import of_kind, rendered

pytestmark = [pytest.mark.apiserver, pytest.mark.needs("promtool")]

VALUES = {"site": "a", "serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}}
GATEWAY_CASES = yaml.safe_load((FLEET / "monitoring/rules_test.yaml").read_text())["tests"]
OPERATOR_CASES = yaml.safe_load("""
- name: healthy, with a former leader
  input_series:
    - {series: 'up{job="grid-operator"}', values: 1x20}
    - {series: 'grid_leader{job="grid-operator"}', values: 1x20}
    - {series: 'grid_sites{job="grid-operator", phase="Active"}', values: 2x20}
    - {series: 'grid_actions_total{job="grid-operator", outcome="done"}', values: 0+1x20}
    - {series: 'grid_leader{job="grid-operator", edge="b"}', values: 0+0x20}
    - {series: 'grid_sites{job="grid-operator", edge="b", phase="Unreachable"}', values: 1x20}
    - {series: 'grid_certificate_renewal_timestamp_seconds{job="grid-operator", certificate="ca"}', values: 9000x20}
    - {series: 'grid_certificate_renewal_timestamp_seconds{job="grid-operator", edge="b", certificate="ca"}', values: 1x20}
  promql_expr_test: [{expr: ALERTS, eval_time: 20m, exp_samples: []}]
- name: down
  input_series: [{series: 'up{job="grid-operator"}', values: 0+0x20}]
  alert_rule_test:
    - {alertname: GridNoLeader, eval_time: 3m, exp_alerts: [1]}
    - {alertname: GridOperatorDown, eval_time: 6m, exp_alerts: [1]}
- name: leading with trouble
  input_series:
    - {series: 'grid_leader{job="grid-operator"}', values: 1x20}
    - {series: 'grid_sites{job="grid-operator", phase="Unreachable"}', values: 1x20}
    - {series: 'grid_actions_total{job="grid-operator", outcome="failed"}', values: 0+1x20}
    - {series: 'grid_limits_not_applied{job="grid-operator"}', values: 1x20}
    - {series: 'grid_mesh_tcp_unreachable{job="grid-operator", network="a"}', values: 1x20}
    - {series: 'grid_certificate_renewal_timestamp_seconds{job="grid-operator", certificate="ca"}', values: 60x20}
  alert_rule_test:
    - {alertname: GridCertificateExpiring, eval_time: 15m, exp_alerts: [1]}
    - {alertname: GridNoLeader, eval_time: 15m}
    - {alertname: GridSiteUnreachable, eval_time: 15m, exp_alerts: [1]}
    - {alertname: GridLimitNotApplied, eval_time: 15m, exp_alerts: [1]}
    - {alertname: GridGossipWithoutTcp, eval_time: 15m, exp_alerts: [1]}
    - {alertname: GridWritesFailing, eval_time: 15m, exp_alerts: [1]}
""")


def target_labels(objects, namespace, pod):
    """Follows generateServiceMonitorConfig in prometheus-operator's pkg/prometheus/promcfg.go."""
    monitor = of_kind(objects, "ServiceMonitor")["spec"]
    assert monitor.keys() == {"selector", "endpoints"}, "other fields can change the labels"
    (service,) = (
        name
        for (kind, name), each in objects.items()
        if kind == "Service" and each["metadata"].get("labels") == monitor["selector"]["matchLabels"]
    )
    (endpoint,) = monitor["endpoints"]
    assert endpoint["port"] in [port["name"] for port in objects["Service", service]["spec"]["ports"]]
    labels = {"job": service, "service": service, "namespace": namespace, "pod": pod, "instance": f"{pod}:1"}
    labels["endpoint"] = endpoint["port"]
    for rule in endpoint.get("relabelings", ()):
        assert rule.keys() == {"action", "sourceLabels", "targetLabel"}
        labels[rule["targetLabel"]] = ";".join(labels[name] for name in rule["sourceLabels"])
    return labels


def scraped(case, job, objects, namespace):
    """A case's series for *job*, as Prometheus stores them when it scrapes the release."""

    def labels(found):
        pairs = target_labels(objects, namespace, found[1] or "a").items()
        return ", ".join(f'{name}="{value}"' for name, value in pairs)

    return [
        each | {"series": re.sub(rf'job="{job}"(?:, edge="(\w+)")?', labels, each["series"])}
        for each in case["input_series"]
        if f'job="{job}"' in each["series"]
    ]


def firing(alert, namespace, at, count):
    expr = f'count(ALERTS{{alertname=~"{alert}", alertstate="firing", namespace="{namespace}"}}) or vector(0)'
    return {"expr": expr, "eval_time": at, "exp_samples": [{"labels": "{}", "value": count}]}


@pytest.mark.parametrize(
    ("chart", "job", "cases"),
    [("edge", "praxis-edge", GATEWAY_CASES), ("grid", "grid-operator", OPERATOR_CASES)],
    ids=["edge", "grid"],
)
def test_every_alert_fires_for_its_release_and_not_for_a_healthy_namesake(tmp_path, chart, job, cases):
    releases = {namespace: rendered(chart, VALUES, namespace=namespace) for namespace in ("tried", "healthy")}
    for namespace, objects in releases.items():
        (tmp_path / namespace).write_text(yaml.safe_dump(of_kind(objects, "PrometheusRule")["spec"]))
    groups = of_kind(releases["tried"], "PrometheusRule")["spec"]["groups"]
    alerts = {rule["alert"] for group in groups for rule in group["rules"] if "alert" in rule}

    tests, fired = [], set()
    for case in cases:
        checks = [each for each in case.get("alert_rule_test", ()) if each["alertname"] in alerts]
        fired |= {each["alertname"] for each in checks if each.get("exp_alerts")}
        expected = [
            firing(each["alertname"], "tried", each["eval_time"], len(each.get("exp_alerts", ())))
            for each in checks
        ]
        expected += [firing(".+", "healthy", at, 0) for at in {"20m", *(c["eval_time"] for c in checks)}]
        series = scraped(case, job, releases["tried"], "tried")
        series += scraped(cases[0], job, releases["healthy"], "healthy")
        tests.append(
            {"name": case["name"], "interval": "1m", "input_series": series, "promql_expr_test": expected}
        )
    (tmp_path / "test").write_text(yaml.safe_dump({"rule_files": list(releases), "tests": tests}))
    argv = ["promtool", "test", "rules", "test"]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert fired == alerts


@pytest.mark.parametrize("chart", ["edge", "grid"])
def test_the_rules_read_metrics_that_exist(chart):
    reference = (ROOT / "docs/reference/metrics.md").read_text()  # generated from the registries
    text = "".join(path.read_text() for path in ROOT.glob(f"{chart}/deploy/rules/*"))
    names = set(re.findall(r"\b((?:praxis|grid)_\w+?)(?:_bucket|_count)?\{", text))
    assert names
    assert [name for name in names if f"`{name}`" not in reference] == []
