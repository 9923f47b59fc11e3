"""What `export logs` takes from the state directory, services and pods."""

from dataclasses import replace
from functools import partial

import pytest

from forge.app.logs import bundle
from forge.app.logs.bundle import export_logs, workload_logs
from forge.plan.objects import ObjectRef
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key, Owner, Recorded, RecordPhase
from forge.state.model import State
from tests.forge.kit import fake_clusters
from tests.forge.kit.fake_adapters import FakeAdapters
from tests.forge.kit.fake_kube_api import FakeCluster, kube_with, manifest
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


def test_a_bundle_has_the_output_of_a_failed_tool_and_no_captured_value(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(
        file("name: a").replace("docker", "embedded").replace("image: 'app:1'", "command: [sleep, '9']")
    )
    lab.up()
    key = Key("step", "dev/app/01-capture")
    record = Recorded(key, RecordPhase.CREATED, captures={"address": "a captured value"})
    lab.lab.store.write(replace(lab.lab.state(), resources={key: record}))
    (lab.lab.state_dir / "logs").mkdir(exist_ok=True)
    (lab.lab.state_dir / "logs/kind-dev.failed.log").write_text("kubeadm refused\n")

    names, _ = export_logs(lab.lab, tmp_path / "bundle", 10)

    files = {name: (tmp_path / "bundle" / name).read_text() for name in names}
    assert files["logs/kind-dev.failed.log"] == "kubeadm refused\n"
    assert key.name in files["state.json"]
    assert "a captured value" not in "".join(files.values())


def test_a_bundle_masks_current_secrets_and_has_no_log_of_a_service_with_older_ones(tmp_path, monkeypatch):
    lab = FakeLab(tmp_path)
    lab.write(file("name: same", "name: edited, env: {TOKEN: old-canary}"))
    lab.up()
    lab.write(file("name: same", "name: edited, env: {TOKEN: new-canary}"))
    monkeypatch.setattr(bundle, "status", partial(bundle.status, request=lab.request))
    monkeypatch.setattr(bundle, "observe_services", partial(bundle.observe_services, open_host=lab.open_host))

    names, _ = export_logs(lab.lab, tmp_path / "bundle", 10, {"earlier.log": "got new-canary"})

    assert [name for name in names if name.startswith("services/")] == ["services/same.log"]
    assert (tmp_path / "bundle/earlier.log").read_text() == "got ***\n"


def pod_of(deployment):
    owner = {"kind": "ReplicaSet", "name": f"{deployment}-5d8"}
    metadata = {"name": f"{deployment}-1", "namespace": "shop", "labels": {"pod-template-hash": "5d8"}}
    return manifest("v1", "Pod", "shop", metadata["name"]) | {
        "metadata": metadata | {"ownerReferences": [owner]},
        "spec": {"containers": [{"image": "app:1", "env": [{"name": "TOKEN", "value": "canary"}]}]},
        "status": {"containerStatuses": [{"name": "app"}]},
    }


@pytest.mark.parametrize("target", ["east/shop/deployment/web", "east/shop/pod/web-1"])
def test_only_the_targets_pods_have_their_logs_kept_and_masked_before_a_fault(tmp_path, monkeypatch, target):
    kube = kube_with(pod_of("web"), pod_of("web-admin"))
    kube.cluster.logs["shop", "web-1"] = ["got canary"]
    monkeypatch.setattr(bundle.Adapters, "kube", lambda *_: kube)
    lab = FakeLab(tmp_path)
    lab.write(file("name: a"))
    east = Key("cluster", "east")
    state = State(Owner("", ""), resources={east: Recorded(east, RecordPhase.CREATED)})
    monkeypatch.setattr(bundle.LocatedLab, "state", lambda _: state)

    files = workload_logs(lab.lab, target)

    assert files["removed/east/shop/web-1/app.log"] == "got ***"
    assert not [name for name in files if "web-admin" in name]


def adapters_of(folder, driver, api):
    lab = FakeLab(folder)
    lab.write(file())
    cluster = fake_clusters.FakeCluster(ClusterResource("dev", "lab-dev", driver), api.uid, None, "")
    return FakeAdapters(lab.lab, fake_clusters.Fleet({"lab-dev": cluster}), {api.uid: api})


@pytest.mark.parametrize(
    ("driver", "exported"), [(Driver.EXISTING, {"shop"}), (Driver.KIND, {"shop", "theirs"})]
)
def test_only_the_labs_namespaces_are_exported_from_an_existing_cluster(tmp_path, driver, exported):
    names = {"shop", "theirs"}
    api = kube_with(*(manifest("v1", "Namespace", "", name) for name in names)).cluster
    key = Key("step", "dev/app/01-manifest")
    record = Recorded(key, RecordPhase.CREATED, objects=(ObjectRef("v1", "ConfigMap", "shop", "a"),))
    state = State(Owner("", ""), resources={key: record})
    assert (
        names.intersection(bundle._namespaces(adapters_of(tmp_path, driver, api), state, "dev")) == exported
    )


@pytest.mark.parametrize(
    ("phase", "has_steps", "is_exported"),
    [
        (RecordPhase.CREATED, False, False),
        (RecordPhase.CREATING, True, False),
        (RecordPhase.CREATING, False, True),
    ],
)
def test_a_kubelets_log_is_left_out_if_its_clusters_secrets_cannot_be_read(
    tmp_path, phase, has_steps, is_exported
):
    adapters = adapters_of(tmp_path, Driver.KIND, FakeCluster(down=True))
    logs = ("main/serial.log", "main/kubelet.log")
    keys = [Key("cluster", "dev"), *([Key("step", "dev/app/01-helm")] if has_steps else [])]
    state = State(Owner("", ""), resources={key: Recorded(key, phase) for key in keys})
    found = bundle.LogBundle()
    with found.part("dev"):
        bundle._collect_cluster(found, adapters, state, "dev", 1)
    assert [f"nodes/{name}" in found.files for name in logs] == [True, is_exported]
