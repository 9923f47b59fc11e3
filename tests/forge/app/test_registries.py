"""Registries and pushes in the plan and its run."""

import json
import tomllib

import pytest

from forge.app import up
from forge.plan.values import Key, Need
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_kube_api import FakeCluster
from tests.forge.kit.fake_lab import HEAD

KIND = """\
  network: {loadBalancer: {type: metallb}}
  images: [{name: 'team/app:1', build: {context: src}, load: all}]
  clusters: [{name: east, stacks: [base]}]
  stacks: {base: {steps: [{type: configmap, name: a, data: {a: b}}]}}
"""
REGISTRY = "  registry: {local: true, port: 5001, caches: [{host: docker.io}, {host: quay.io}]}\n"
EXISTING = """\
  images: [{name: 'app:1', push: 'x.test/app:1', load: all}]
  clusters: [{name: far, driver: existing, context: theirs, stacks: [base]}]
  stacks: {base: {steps: [{type: manifest, path: web.yaml}]}}
"""


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    (tmp_path / "src").mkdir()
    (tmp_path / "src/Dockerfile").write_text("FROM scratch")
    return FakeClusterLab(tmp_path, Machine())


def desired(lab, text):
    lab.write(text)
    return up.plan(lab.lab, lab.notes.append, lab.request).plan.desired


def test_registries_leave_the_cluster_as_it_is(lab):
    without, with_them = (desired(lab, HEAD + KIND + more) for more in ("", REGISTRY))
    assert without[Key("cluster", "east")].fingerprint == with_them[Key("cluster", "east")].fingerprint


def test_nothing_pulls_before_the_nodes_know_the_registries(lab):
    found = desired(lab, HEAD + KIND + REGISTRY)
    waiting = {key.kind for key, one in found.items() if Need(Key("mirrors", "east")) in one.needs}
    assert waiting == {"balancer", "load", "step"}


def test_a_node_tries_the_local_registry_and_then_the_cache(lab):
    found = desired(lab, HEAD + KIND + REGISTRY)
    local, hub, quay = (
        f"http://{found[Key('service', name)].resource.address}:5000"
        for name in ("local-registry", "cache-docker-io", "cache-quay-io")
    )
    hosts = found[Key("mirrors", "east")].resource.hosts
    assert {name: list(tomllib.loads(text)["host"]) for name, text in hosts.items()} == {
        "localhost:5001": [local],
        "127.0.0.1:5001": [local],
        "docker.io": [f"{local}/v2/docker.io", hub],
        "quay.io": [quay],
    }
    assert found[Key("load", "east/team/app:1")].resource.via.push == "127.0.0.1:5001/docker.io/team/app:1"


def test_registries_come_and_go_in_a_running_lab(lab):
    lab.machine.images.add("registry:2")
    announced = []
    for registry in ("", REGISTRY, REGISTRY, "  registry: {caches: [{host: quay.io}]}\n", REGISTRY, ""):
        lab.write(HEAD + "  clusters: [{name: east}]\n" + registry)
        assert lab.up()[1].failed == {}
        kube = lab.adapters(lab.lab, "docker", None).kube("east")
        kube.cluster.put({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-public"}})
        announced.append(bool(kube.get("v1", "ConfigMap", "kube-public", "local-registry-hosting")))
    assert announced == [False, True, True, False, True, False]
    everything = "set_mirrors east localhost:5001,127.0.0.1:5001,docker.io,quay.io"
    calls = ["create_cluster east", everything, "set_mirrors east quay.io", everything, "set_mirrors east "]
    assert (lab.fleet.calls, lab.running()) == (calls, set())


def test_labs_share_a_cache_only_with_the_same_upstream_and_user(lab):
    def volume(name, settings):
        text = (
            HEAD.replace("name: lab", f"name: {name}")
            + f"  registry: {{caches: [{{host: quay.io{settings}}}]}}\n"
        )
        return desired(lab, text)[Key("service", "cache-quay-io")].resource.mounts[0].source

    others = {volume("a", ", username: me, password: x"), volume("a", ", url: 'https://x.test'")}
    assert volume("a", "") == volume("b", "") not in others


def test_the_embedded_runtime_says_that_it_ignores_them(lab):
    found = desired(lab, HEAD.replace("docker", "embedded") + KIND + REGISTRY)
    assert {"service", "mirrors"}.isdisjoint(key.kind for key in found)
    assert any("ignores registry" in note for note in lab.notes)


class TestPush:
    def bring_up(self, lab, image, policy):
        lab.fleet.contexts["theirs"] = "id"
        lab.apis.setdefault("id", FakeCluster(uid="id"))
        pod = {"spec": {"containers": [{"name": "web", "image": image, "imagePullPolicy": policy}]}}
        web = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web"},
            "spec": {"template": pod, "paused": True},
        }
        (lab.folder / "web.yaml").write_text(json.dumps(web))
        lab.write(HEAD + EXISTING)
        return lab.up()[1]

    def change_image(self, lab, image_id):
        lab.machine.image_ids["app:1"] = lab.fleet.local["app:1"] = image_id

    def pushes(self, lab):
        return lab.fleet.calls.count("push_image x.test/app:1")

    @pytest.mark.parametrize("image", ["app:1", "x.test/app:1"])
    def test_a_new_image_is_pushed_once_and_restarts_its_workloads(self, lab, image):
        self.change_image(lab, "sha256:one")
        for _ in range(2):
            assert self.bring_up(lab, image, "Always").is_complete
        assert self.pushes(lab) == 1
        self.change_image(lab, "sha256:two")
        assert self.bring_up(lab, image, "Always").is_complete
        assert self.pushes(lab) == 2
        assert any("restarting Deployment" in event.text for event in lab.events)

    def test_pods_that_would_keep_the_old_image_are_reported(self, lab):
        self.change_image(lab, "sha256:one")
        self.bring_up(lab, "x.test/app:1", "IfNotPresent")
        self.change_image(lab, "sha256:two")
        (error,) = self.bring_up(lab, "x.test/app:1", "IfNotPresent").failed.values()
        assert error.code == "FG0855"
        assert self.bring_up(lab, "x.test/app:1", "Always").is_complete
