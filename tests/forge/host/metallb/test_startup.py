"""What Forge prepares for MetalLB's first start, and what it leaves alone."""

import base64
import threading
from datetime import UTC, datetime, timedelta

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from forge.errors import Interrupted, OperationFailed
from forge.host.metallb import keys
from forge.host.metallb.install import MetalLB
from forge.plan.resources import BalancerResource, PinnedFile
from forge.plan.values import Owner
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.kind import metallb

pytestmark = pytest.mark.slow

OWNER = Owner("lab", "0" * 32)
COLD = metallb.manifest(cold_start=True)
CONTROLLER = ("apps/v1", "Deployment", "metallb-system", "controller")
CERTIFICATE = ("v1", "Secret", "metallb-system", "webhook-tls")
MEMBERLIST = ("v1", "Secret", "metallb-system", "memberlist")


@pytest.fixture
def cluster():
    return FakeCluster()


@pytest.fixture
def install(cluster, tmp_path):
    def install(text=COLD, progress=lambda _: None, cancel=None, **timeouts):
        (tmp_path / "m.yaml").write_text(text)
        wanted = BalancerResource("east", "10.0.0.1-10.0.0.9", PinnedFile(path=str(tmp_path / "m.yaml")))
        return MetalLB(proxy_sync_s=0.0, **timeouts).install(
            wanted, OWNER, FakeKube(cluster), progress, cancel or threading.Event()
        )

    return install


def container(cluster):
    return cluster.objects[CONTROLLER]["spec"]["template"]["spec"]["containers"][0]


def put(cluster, api_version, kind, namespace, name, **fields):
    metadata = {"name": name, "namespace": namespace}
    cluster.put({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})


def report_start(cluster, component, node):
    fields = {"reason": "Starting", "reportingComponent": component, "involvedObject": {"name": node}}
    put(cluster, "v1", "Event", "default", f"{node}.{component}", **fields)


@pytest.fixture
def booting(cluster):
    """Two nodes, with kube-proxy running on only the first."""
    put(cluster, "apps/v1", "DaemonSet", "kube-system", "kube-proxy")
    for component, node in [("kubelet", "one"), ("kube-proxy", "one"), ("kubelet", "two")]:
        report_start(cluster, component, node)


def test_both_secrets_exist_before_the_controller_and_are_never_shown(install, cluster):
    seen, told = {}, []

    def before(what):
        if what.startswith("apply Deployment"):
            seen.update(cluster.objects[CERTIFICATE]["data"] | cluster.objects[MEMBERLIST]["data"])

    cluster.before = before
    refs = install(progress=told.append)
    assert set(seen) == {"ca.crt", "ca.key", "tls.crt", "tls.key", "secretkey"}
    assert not [value for value in seen.values() if value in repr((refs, told))]


def test_the_keys_meet_the_controllers_conditions():
    now, host = datetime(2030, 1, 1, tzinfo=UTC), f"metallb-webhook-service.{'n' * 63}.svc"
    files = {name: base64.b64decode(data) for name, data in keys.webhook(host, now.timestamp()).items()}
    authority = x509.load_pem_x509_certificate(files["ca.crt"])
    assert files["ca.key"].startswith(b"-----BEGIN RSA PRIVATE KEY")
    for prefix, name in [("ca", "cert"), ("tls", host)]:
        certificate = x509.load_pem_x509_certificate(files[f"{prefix}.crt"])
        certificate.verify_directly_issued_by(authority)
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert names.get_values_for_type(x509.DNSName) == [name]
        assert certificate.not_valid_before_utc < now < certificate.not_valid_after_utc - timedelta(days=90)
        assert load_pem_private_key(files[f"{prefix}.key"], None).public_key() == certificate.public_key()


def test_a_startup_probe_replaces_the_initial_delay(install, cluster):
    install()
    assert "initialDelaySeconds" not in container(cluster)["readinessProbe"]
    probe = container(cluster)["startupProbe"]
    assert (probe["tcpSocket"], probe["periodSeconds"]) == ({"port": 9443}, 1)


def test_a_manifests_own_startup_probe_is_kept(install, cluster):
    install(COLD.replace("readinessProbe:", "startupProbe: {periodSeconds: 7}\n        readinessProbe:"))
    assert container(cluster)["startupProbe"] == {"periodSeconds": 7}


def test_a_controller_from_an_earlier_release_is_not_restarted(install, cluster):
    objects = list(yaml.safe_load_all(COLD))
    FakeKube(cluster).apply(objects, owner=OWNER, progress=print, cancel=threading.Event())
    before = cluster.objects[CONTROLLER]["spec"]
    install()
    assert cluster.objects[CONTROLLER]["spec"] == before
    assert "data" not in cluster.objects[CERTIFICATE]


def test_a_recreated_controller_keeps_its_keys(install, cluster):
    install()
    before = [cluster.objects[secret]["data"] for secret in (CERTIFICATE, MEMBERLIST)]
    cluster.drop(CONTROLLER)
    install()
    assert [cluster.objects[secret]["data"] for secret in (CERTIFICATE, MEMBERLIST)] == before


def test_a_manifests_own_certificate_is_kept(install, cluster):
    text = metallb.manifest()
    install(text)
    (own,) = (one for one in yaml.safe_load_all(text) if one["kind"] == "Secret")
    assert cluster.objects[CERTIFICATE]["data"] == own["data"]


def test_the_pool_and_the_certificate_follow_the_manifests_namespace(install, cluster):
    refs = install(COLD.replace("metallb-system", "balancer"))
    assert {ref.namespace for ref in refs} == {"balancer"}
    pem = base64.b64decode(cluster.objects["v1", "Secret", "balancer", "webhook-tls"]["data"]["tls.crt"])
    names = x509.load_pem_x509_certificate(pem).extensions.get_extension_for_class(
        x509.SubjectAlternativeName
    )
    assert names.value.get_values_for_type(x509.DNSName) == ["webhook.balancer.svc"]


def test_an_unfamiliar_controller_is_applied_as_it_is(install, cluster):
    install(COLD.replace("      - name: controller", "      - name: manager"))
    assert "startupProbe" not in container(cluster)
    assert MEMBERLIST not in cluster.objects


@pytest.mark.usefixtures("booting")
def test_the_controller_is_created_after_kube_proxy_starts_on_every_node(install, cluster):
    waited = []

    def progress(line):
        if "kube-proxy" in line:
            waited.append((line, CONTROLLER in cluster.objects))
            report_start(cluster, "kube-proxy", "two")

    install(progress=progress)
    assert waited == [("waiting for kube-proxy on two", False)]


@pytest.mark.usefixtures("booting")
@pytest.mark.parametrize(("nodes", "port"), [(["two"], "6443"), (["one", "two"], None)])
def test_pods_beside_the_api_server_do_not_need_kube_proxy(install, cluster, nodes, port):
    put(cluster, "discovery.k8s.io/v1", "EndpointSlice", "default", "kubernetes", ports=[{"port": 6443}])
    for node in nodes:
        put(cluster, "v1", "Node", "", node)
    told = []
    install(progress=told.append, kube_proxy_s=0)
    variables = {one["name"]: one.get("value") for one in container(cluster)["env"]}
    assert variables.get("KUBERNETES_SERVICE_PORT") == port
    assert any("kube-proxy" in line for line in told) == (port is None)


def test_only_a_container_without_resources_gets_a_request(install, cluster):
    install()
    (speaker,) = cluster.objects["apps/v1", "DaemonSet", "metallb-system", "speaker"]["spec"]["template"][
        "spec"
    ]["containers"]
    assert [one["resources"]["requests"]["cpu"] for one in (container(cluster), speaker)] == ["20m", "50m"]


@pytest.mark.usefixtures("booting")
def test_a_silent_kube_proxy_does_not_fail_the_installation(install):
    assert len(install(kube_proxy_s=0)) == 2


@pytest.mark.usefixtures("booting")
def test_the_wait_for_kube_proxy_can_be_cancelled(install, cluster):
    cancel = threading.Event()
    with pytest.raises(Interrupted):
        install(progress=lambda line: "kube-proxy" in line and cancel.set(), cancel=cancel)
    assert CONTROLLER not in cluster.objects


def test_a_cluster_without_kube_proxy_is_not_waited_for(install, cluster):
    report_start(cluster, "kubelet", "one")
    told = []
    install(progress=told.append, kube_proxy_s=0)
    assert not [line for line in told if "kube-proxy" in line]


def test_a_speaker_that_does_not_start_is_reported(install, cluster):
    cluster.before = lambda what: setattr(cluster, "lazy", "DaemonSet" in what)
    with pytest.raises(OperationFailed, match="daemonset metallb-system/speaker") as failed:
        install(available_s=0.05)
    assert failed.value.code == "FG0716"
    assert "DaemonSet" in failed.value.why
