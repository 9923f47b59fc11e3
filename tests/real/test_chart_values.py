"""The charts' values reach objects that a real API server admits, and configurations that the programs accept."""

import json
from dataclasses import replace

import pytest

from edge.config.document import read
from edge.config.expand import LoadContext
from edge.config.load import parse
from edge.config.values import split_address
from grid.contract import inference
from grid.reconcile.settings import read_settings
from tests.grid.kit.chart_sites import admin, render
from tests.kit import release
from tests.kit.guides import ROOT
from tests.real.charts import of_kind, pod_environment, rendered
from tests.real.control_plane import started

pytestmark = pytest.mark.apiserver

PROVIDER = {"profile": "provider", "trustedPeers": ["a"]}
BALANCER = {
    "loadBalancerClass": "example.com/internal",
    "loadBalancerIP": "192.0.2.7",
    "loadBalancerSourceRanges": ["192.0.2.0/24"],
    "externalTrafficPolicy": "Local",
}
NODES = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]}
USUAL = {
    "site": "a",
    "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": NODES}},
    "topologySpreadConstraints": [{"topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}],
    "priorityClassName": "system-cluster-critical",
    "annotations": {"of": "deployment"},
    "podAnnotations": {"of": "pod"},
    "podLabels": {"team": "ml", "app.kubernetes.io/name": "ignored"},
    "omitUser": True,
    "podSecurityContext": {"supplementalGroups": [7]},
    "securityContext": {"readOnlyRootFilesystem": False},
    "service": {**BALANCER, "annotations": {"of": "service"}},
}
OWN = {
    "grid": {"swimKeySecrets": ["research-key"], "adminClients": [{"namespaceSelector": {}}]},
    "edge": {**PROVIDER, "additionalNetworks": ["research"], "status": {"enabled": True}},
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Its own, because the operator's release owns cluster-wide objects."""
    with started(tmp_path_factory.mktemp("charts")) as made:
        made.run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        yield made


def get(cluster, *what):
    return json.loads(cluster.run("kubectl", "get", *what, "-o", "json"))


def admitted(cluster, deployment):
    """The pod of a Deployment, as the API server would store it."""
    template = deployment["spec"]["template"]
    pod = {"apiVersion": "v1", "kind": "Pod", **template, "metadata": {**template["metadata"], "name": "a"}}
    argv = ("kubectl", "create", "--dry-run=server", "-o", "json", "-f", "-")
    return json.loads(cluster.run(*argv, stdin=json.dumps(pod)))


@pytest.mark.parametrize("helm", [4, pytest.param(3, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("chart", "name", "service"), [("grid", "grid-operator", "grid-swim"), ("edge", "edge", "edge")]
)
def test_a_release_upgrades_with_its_old_values_and_then_takes_the_usual_ones(
    cluster, helm, chart, name, service
):
    cluster, old = replace(cluster, helm=helm), release.source("0.2.0") / chart / "deploy"

    def upgrade(values):
        argv = ("helm", "upgrade", chart, str(ROOT / chart / "deploy"), "--reuse-values", "-f-")
        cluster.run(*argv, stdin=json.dumps(values))
        return get(cluster, "deployment", name)

    cluster.run("helm", "install", chart, str(old), "--skip-crds", "--set=site=a,nodeSelector.pool=b")
    try:
        pod = admitted(cluster, upgrade({}))["spec"]
        assert (pod["nodeSelector"], pod["securityContext"]["runAsUser"]) == ({"pool": "b"}, 65532)
        assert [(c["topologyKey"], c["whenUnsatisfiable"]) for c in pod["topologySpreadConstraints"]] == [
            ("kubernetes.io/hostname", "ScheduleAnyway"),
            ("topology.kubernetes.io/zone", "ScheduleAnyway"),
        ]

        cluster.run("kubectl", "delete", "service", service)  # its class is immutable
        deployment = upgrade(USUAL | OWN[chart])
        pod = admitted(cluster, deployment)
        metadata, spec = pod["metadata"], pod["spec"]
        assert deployment["metadata"]["annotations"]["of"] == "deployment"
        assert (metadata["annotations"]["of"], metadata["labels"]["team"]) == ("pod", "ml")
        assert any(key.startswith("checksum/") for key in metadata["annotations"])
        assert metadata["labels"]["app.kubernetes.io/name"] != "ignored"
        assert (spec["affinity"], spec["priorityClassName"]) == (USUAL["affinity"], "system-cluster-critical")
        assert spec["securityContext"].keys() == {"runAsNonRoot", "seccompProfile", "supplementalGroups"}
        assert spec["containers"][0]["securityContext"]["readOnlyRootFilesystem"] is False
        assert spec["topologySpreadConstraints"] == [
            {"maxSkew": 1, "labelSelector": deployment["spec"]["selector"]}
            | USUAL["topologySpreadConstraints"][0]
        ]
        assert get(cluster, "service", service)["spec"].items() >= BALANCER.items()

        if chart == "grid":
            upgrade({"service": {"split": {"enabled": True, "tcpAnnotations": {"only": "tcp"}}}})
            tcp, udp = get(cluster, "services", "-l", "app.kubernetes.io/name=grid-operator")["items"]
            for half, protocol, only in ((tcp, "TCP", "tcp"), (udp, "UDP", None)):
                assert [(p["protocol"], p["port"]) for p in half["spec"]["ports"]] == [(protocol, 7946)]
                assert half["spec"].items() >= BALANCER.items()
                assert [half["metadata"]["annotations"].get(k) for k in ("of", "only")] == ["service", only]
            ask = ("kubectl", "auth", "can-i", "--as=system:serviceaccount:default:grid-operator", "get")
            keys = ("grid-swim-key", "research-key", "other")
            answers = [cluster.run(*ask, f"secret/{key}", check=False).strip() for key in keys]
            assert answers == ["yes", "yes", "no"]
    finally:
        cluster.run("helm", "uninstall", chart)


@pytest.mark.parametrize("helm", [pytest.param(3, marks=pytest.mark.long), 4])
def test_a_gate_that_the_clusters_older_crds_would_drop_stops_the_install(cluster, tmp_path, helm):
    cluster = replace(cluster, helm=helm)
    sites = tmp_path / "sites"
    admin(sites, "init east")
    values = ("-f", str(sites / "grid.yaml"), "-f", str(sites / "east/values.yaml"))
    install = (
        "helm",
        "install",
        "grid",
        str(ROOT / "helm/site"),
        "-n",
        "grid-system",
        "--dry-run=server",
        *values,
    )

    def apply_crds(source):
        cluster.run(
            "kubectl", "apply", "--server-side", "--force-conflicts", "-f", str(source / "grid/deploy/crds")
        )
        cluster.run("kubectl", "wait", "crd", "--all", "--for=condition=Established")

    apply_crds(release.source("0.2.0"))
    with pytest.raises(AssertionError, match="is missing from the cluster's older CRD of GridNetwork"):
        cluster.run(*install)
    apply_crds(ROOT)
    cluster.run(*install)


@pytest.mark.long
@pytest.mark.parametrize("helm", [3, 4])
def test_the_autoscaler_starts_from_the_running_replicas_and_upgrades_keep_its_count(cluster, helm):
    cluster = replace(cluster, helm=helm)

    def upgrade(values):
        cluster.run(
            "helm", "upgrade", "--install", "scaled", str(ROOT / "edge/deploy"), f"--set=site=a,{values}"
        )
        return get(cluster, "deployment", "scaled")["spec"]["replicas"]

    upgrade("replicas=6")
    try:
        assert upgrade("replicas=2,autoscaling.enabled=true") == 6
        cluster.run("kubectl", "scale", "deployment", "scaled", "--replicas=9")
        assert upgrade("replicas=3,autoscaling.enabled=true") == 9
    finally:
        cluster.run("helm", "uninstall", "scaled")


def gateway(objects, address):
    text = of_kind(objects, "ConfigMap")["data"]["praxis.yaml"]
    return parse("praxis.yaml", text, LoadContext(pod_environment(objects, address))).gateway


def test_both_programs_accept_a_pod_address_of_any_range():
    """The addresses are only parsed. The last two are public, as GKE, EKS and AKS can give them to pods."""
    edge = rendered("edge", {"site": "a", "serviceMonitor": {"enabled": True}, "status": {"enabled": True}})
    grid = rendered("grid", {"site": "a"})
    for address in ("10.1.2.3", "100.64.0.7", "198.18.0.7", "240.0.0.7", "fd00::7", "11.0.0.7", "2000::7"):
        found = gateway(edge, address)
        admin = found.admin
        listening = (found.listeners[0].address, admin.address, admin.readiness_address, admin.status.address)
        assert {split_address(each)[0] for each in listening} == {address}
        settings = read_settings(pod_environment(grid, address), "one")
        assert (settings.admin_host, settings.mesh.host) == (address, address)


@pytest.mark.parametrize(
    ("service", "addresses"),
    [
        ({}, ["10.1.2.3:8443", "127.0.0.1:8443"]),
        ({"ipFamilyPolicy": "PreferDualStack"}, ["0.0.0.0:8443", "[::]:8443"]),
        ({"ipFamilies": ["IPv6"]}, ["0.0.0.0:8443", "[::]:8443"]),
    ],
)
def test_a_gateway_listens_on_a_second_family_only_for_its_service(service, addresses):
    found = gateway(rendered("edge", {**PROVIDER, "service": service}), "10.1.2.3")
    assert [each.address for each in found.listeners] == addresses
    assert {each.tls.client_cert_mode for each in found.listeners} == {"require"}
    assert found.admin.address == "127.0.0.1:9901"


def test_a_stream_has_as_long_for_its_first_event_as_a_request_for_its_answer():
    timeouts = gateway(rendered("edge", PROVIDER), "10.1.2.3").topology.cluster_defaults
    assert timeouts.read_timeout_ms >= timeouts.first_byte_timeout_ms


def test_a_provider_mounts_each_networks_routes_and_keeps_its_status_off_the_load_balancer():
    objects = rendered("edge", OWN["edge"])
    volumes = of_kind(objects, "Deployment")["spec"]["template"]["spec"]["volumes"]
    (sources,) = (each["projected"]["sources"] for each in volumes if each["name"] == "grid")
    maps = [each["configMap"] for each in sources]
    found = gateway(objects, "10.1.2.3")
    assert [each["name"] for each in maps] == ["grid-routes-production", "grid-routes-research"]
    assert found.topology.files == ["/etc/grid/topology.json", f"/etc/grid/{maps[1]['items'][0]['path']}"]
    assert found.admin.status.tls.client_cert_mode == "require"
    assert [port["name"] for port in objects["Service", "one"]["spec"]["ports"]] == ["api"]
    assert "type" not in objects["Service", "one-status"]["spec"]


def test_the_operators_own_variables_and_spread_can_be_replaced():
    values = {"site": "a", "env": {"GRID_ADMIN_ADDR": "127.0.0.1:9090"}, "topologySpreadConstraints": []}
    objects = rendered("grid", values)
    assert read_settings(pod_environment(objects, "10.1.2.3"), "one").admin_host == "127.0.0.1"
    assert of_kind(objects, "Deployment")["spec"]["template"]["spec"]["topologySpreadConstraints"] == []


@pytest.mark.parametrize(
    ("chart", "values", "message"),
    [
        ("edge", {"additionalNetworks": ["b"]}, "once for each network"),
        ("edge", {"config": {"store": {"keys_secret_file": "s"}}}, "needs persistence.enabled"),
        ("edge", {"prometheusRule": {"enabled": True}}, "needs serviceMonitor.enabled"),
        ("grid", {"service": {"loadBalancerSourceRange": ["10.0.0.0/8"]}}, "loadBalancerSourceRange"),
    ],
)
def test_values_that_cannot_work_are_refused(chart, values, message):
    with pytest.raises(ValueError, match=message):
        rendered(chart, {"site": "a", **values})


def test_the_charts_have_the_same_helpers():
    assert len({(ROOT / chart / "deploy/templates/_common.tpl").read_text() for chart in OWN}) == 1


@pytest.mark.parametrize("limit", [None, 200_000_000])
def test_a_gateway_has_the_paths_and_the_size_limit_of_the_short_form(limit):
    values = {**PROVIDER, "config": {"body_limits": {"max_request_bytes": limit}} if limit else {}}
    text = of_kind(rendered("edge", values), "ConfigMap")["data"]["praxis.yaml"]
    config = read("praxis.yaml", text).value
    filters = {each["filter"]: each for each in config["filter_chains"][0]["filters"]}
    assert tuple(filters["provider_route"]["topology_paths"]) == inference.INFERENCE_PATHS
    assert config["topology"]["cluster_defaults"]["read_timeout_ms"] == inference.TIMEOUT_S * 1000
    for found in (filters["json_body_field"]["max_body_bytes"], config["body_limits"]["max_request_bytes"]):
        assert repr(found) == repr(limit or inference.MAX_REQUEST_BYTES)  # helm may print a float


def test_an_edge_takes_usage_options_after_routing_and_can_expose_its_readiness():
    given = {"filter": "usage", "request_usage": []}
    objects = rendered("edge", {"site": "a", "filters": [given], "service": {"readiness": True}})
    filters = gateway(objects, "10.1.2.3").filter_chains[0].filters
    assert [each.filter for each in filters].index("usage") == len(filters) - 3
    assert filters[-3].options == {
        "request_usage": [],
        "request_external_usage": False,
    }
    assert [port["port"] for port in objects["Service", "one"]["spec"]["ports"]] == [8443, 9903]
    assert "readiness" not in objects["Service", "one"]["spec"]


def test_an_old_edge_upgrades_to_shared_keys_on_lasting_volumes(cluster):
    store = {"url": "redis://redis", "keys_secret_file": "/etc/praxis/credentials/store/keys.secret"}
    values = {"persistence": {"enabled": True}, "credentialSecrets": ["store"], "config": {"store": store}}
    cluster.run("helm", "install", "kept", str(release.source("0.2.0") / "edge/deploy"), "--set=site=a")
    cluster.run("kubectl", "annotate", "deployment", "kept", "helm.sh/resource-policy=keep")
    argv = ("helm", "upgrade", "kept", str(ROOT / "edge/deploy"), "--reuse-values", "-f-")
    cluster.run(*argv, stdin=json.dumps(values))
    _, pods, config_map = get(cluster, "deployment/kept", "statefulset/kept", "configmap/kept")["items"]
    (claim,) = pods["spec"]["volumeClaimTemplates"]
    (container,) = pods["spec"]["template"]["spec"]["containers"]
    mounts = {each["name"]: each["mountPath"] for each in container["volumeMounts"]}
    config = read("praxis.yaml", config_map["data"]["praxis.yaml"]).value
    files = [each["file"] for each in config["filter_chains"][0]["filters"] if "file" in each]
    volume = mounts[claim["metadata"]["name"]]
    assert files == [f"{volume}/api-keys.json", f"{volume}/usage.db"]
    assert config["filter_chains"][0]["filters"][-3]["spend_path"] == "/v1/spend"
    assert config["store"] == store | {"keys_import_file": "/etc/praxis/keys/api-keys.json"}


def test_every_object_names_its_namespace(tmp_path):
    """Or `helm template | kubectl apply` would put it in kubectl's."""
    admin(tmp_path, "init east")
    on = {"enabled": True}
    monitored = {"serviceMonitor": on, "prometheusRule": on}
    values = {"operator": monitored, "edge": monitored | {"autoscaling": on}, "certManager": on}
    objects = render(tmp_path, "east", values)
    without = {kind for (kind, _), each in objects.items() if "namespace" not in each["metadata"]}
    assert without == {
        "ClusterRole",
        "ClusterRoleBinding",
        "CustomResourceDefinition",
        "GridNetwork",
        "GridSite",
    }


@pytest.mark.parametrize(
    ("caps", "empty"),
    [
        ({}, ""),
        ({"usdPerMonth": 0}, ""),
        ({"usdPerMonth": None}, "usdPerMonth"),
        ({"usdPerMonth": 5, "usdPerDay": None}, "usdPerDay"),
    ],
)
def test_a_providers_empty_cap_is_refused(tmp_path, caps, empty):
    admin(tmp_path, "init east")
    spending = {"inputPrice": 1, "outputPrice": 1} | caps
    values = {"provider": LASTING | {"replicas": 1}, "inferenceProviders": {"vendor": {"spending": spending}}}
    if empty:
        with pytest.raises(ValueError, match=f"inferenceProviders.vendor.spending.{empty} is empty"):
            render(tmp_path, "east", values)
    else:
        assert render(tmp_path, "east", values)["InferenceProvider", "vendor"]["spec"]["spending"] == spending


def test_a_models_name_at_its_vendor_needs_no_filter(tmp_path):
    admin(tmp_path, "init east")
    models = [{"name": "chat", "model": "gpt-4.1-mini"}]
    api = {"backendKind": "api_provider", "models": models, "spending": {"unlimited": True}}
    objects = render(tmp_path, "east", {"inferenceProviders": {"vendor": api}})
    assert objects["InferenceProvider", "vendor"]["spec"]["models"] == models


CAPPED = {"filter": "usage", "paid": {"m": {"input_price": 1, "output_price": 1, "usd_per_month": 3}}}
LASTING = {"persistence": {"enabled": True}}
STORE = {"config": {"store": {"url": "redis://redis:6379/0"}}}


@pytest.mark.parametrize(
    ("usage", "values", "is_refused"),
    [
        (CAPPED, {}, True),
        (CAPPED, {"replicas": 1, "autoscaling": {"enabled": True}}, True),
        (CAPPED, {"replicas": 1}, False),
        (CAPPED, STORE, False),
        ({"usd_per_day": 0}, {}, True),
        ({"usd_per_month": {"default": None, "alice": 5}}, {}, True),
        ({"accounts": {"a": {"usd_per_day": 5}}}, {}, True),
        ({"upstreams": [{"cluster": "c", "model": "m", "spending": {"usd_per_day": 5}}]}, {}, True),
        ({"usd_per_month": {"default": None}}, {}, False),
        ({"paid": {"m": {"input_price": 1, "output_price": 1}}}, {}, False),
    ],
)
def test_several_pods_need_a_store_for_a_limit_in_usd(usage, values, is_refused):
    values = {"site": "a", "filters": [{"filter": "usage", **usage}], **LASTING, **values}
    if is_refused:
        with pytest.raises(ValueError, match="set `replicas: 1` without autoscaling"):
            rendered("edge", values)
    else:
        assert of_kind(rendered("edge", values), "StatefulSet")


@pytest.mark.parametrize(
    "usage",
    [
        {"usd_per_month": None},
        {"paid": {"m": {"usd_per_month": None}}},
        {"accounts": {"a": {"usd_per_day": 5, "usd_per_month": None}}},
        {"upstreams": [{"cluster": "c", "model": "m", "spending": {"usd_per_month": None}}]},
    ],
)
def test_an_empty_limit_in_the_usage_filter_is_refused(usage):
    values = {"site": "a", "replicas": 1, "filters": [{"filter": "usage", **usage}], **LASTING}
    with pytest.raises(ValueError, match="write `usd_per_month: 100`, or remove the line"):
        rendered("edge", values)


@pytest.mark.parametrize(
    ("values", "keeps_caps"),
    [
        ({}, False),
        ({"replicas": 1}, False),
        (LASTING, False),
        (LASTING | {"filters": [{"filter": "usage"}]}, False),
        ({"replicas": 1, "filters": [{"filter": "usage", "file": "/tmp/usage.db"}]}, False),
        (LASTING | {"replicas": 1}, True),
        (LASTING | STORE, True),
    ],
)
def test_a_provider_gateway_keeps_caps_only_in_one_lasting_count(values, keeps_caps):
    text = of_kind(rendered("edge", PROVIDER | values), "ConfigMap")["data"]["praxis.yaml"]
    filters = {
        each["filter"]: each for each in read("praxis.yaml", text).value["filter_chains"][0]["filters"]
    }
    usage = filters.get("usage", {})
    assert ("file" in usage and usage.get("provider_caps", True)) == keeps_caps


@pytest.mark.parametrize("profile", ["edge", "consumer"])
@pytest.mark.parametrize(
    ("file", "is_refused"),
    [({}, True), ({"file": "/var/lib/praxis/usage.db"}, True), ({"file": "/tmp/u.db"}, False)],
)
def test_a_limit_in_usd_needs_a_volume(profile, file, is_refused):
    values = {"site": "a", "profile": profile, "replicas": 1, "filters": [CAPPED | file]}
    if is_refused:
        with pytest.raises(ValueError, match="set `persistence: "):
            rendered("edge", values)
    else:
        assert of_kind(rendered("edge", values), "Deployment")


@pytest.mark.parametrize(
    ("filters", "options"),
    [([], {"priced_only": True}), ([{"filter": "usage", "wait_secs": 5}], {"wait_secs": 5})],
)
def test_a_consumer_meters_the_requests_that_have_a_price(filters, options):
    objects = rendered("edge", {"site": "a", "profile": "consumer", "filters": filters})
    text = of_kind(objects, "ConfigMap")["data"]["praxis.yaml"]
    *_, route, usage, _, _ = read("praxis.yaml", text).value["filter_chains"][0]["filters"]
    assert (route["filter"], usage) == ("grid_route", {"filter": "usage", **options})
