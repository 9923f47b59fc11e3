"""Which of a lab's values are collected as secrets."""

import base64
from contextlib import closing

import pytest

from forge.app.adapters import Adapters
from forge.app.secrets import add_cluster_secrets, add_service_values, all_secrets, local_secrets
from forge.errors import ForgeError
from forge.plan.values import Owner
from forge.spec.redaction.origins import KnownValues
from forge.stack.order.service_env import secret_path
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_kube_api import kube_with, manifest
from tests.forge.kit.fake_lab import HEAD, FakeLab, file
from tests.forge.kit.fake_material import FakeMaterial, Shelf


def secrets_in(kind, content):
    known = KnownValues()
    kube = kube_with(manifest("v1", kind, "shop", "one") | content)
    add_cluster_secrets(known, kube, ["shop"])
    return known.secret


@pytest.mark.parametrize(
    ("entry", "is_secret"), [("tls.key", True), ("token", True), ("tls.crt", False), ("namespace", False)]
)
def test_which_entries_of_a_secret_are_secret(entry, is_secret):
    secret = {"data": {entry: base64.b64encode(b"canary").decode()}}
    assert (b"canary" in secrets_in("Secret", secret)) is is_secret


@pytest.mark.parametrize("group", ["containers", "initContainers"])
@pytest.mark.parametrize(
    "given",
    [
        {"env": [{"name": "PASSWORD", "value": "canary"}]},
        {"command": ["psql", "postgres://app:canary@db"]},
        {"args": ["postgres://app:canary@db"]},
    ],
)
def test_a_password_of_any_container_is_secret(group, given):
    pod = {"spec": {"containers": [], group: [{"image": "app:1", **given}]}}
    assert b"canary" in secrets_in("Pod", pod)


def test_a_generated_secret_may_be_missing_but_not_unreadable(tmp_path, monkeypatch):
    fake = FakeLab(tmp_path)
    fake.write(HEAD + "  secrets: [{name: key}]\n")
    loaded = fake.lab.load()
    monkeypatch.setattr(Adapters, "material", FakeMaterial(Shelf()))
    with closing(Adapters(fake.lab, "embedded", Owner("", ""))) as adapters:
        assert not local_secrets(loaded, None, adapters).secret
        value = tmp_path / secret_path("key")
        value.parent.mkdir(parents=True)
        value.touch()
        with pytest.raises(ForgeError, match="secret key"):
            local_secrets(loaded, None, adapters)


def test_a_clusters_secrets_are_skipped_only_on_request_and_if_it_is_unreachable(tmp_path, monkeypatch):
    fake = FakeClusterLab(tmp_path, Machine())
    fake.write(HEAD + "  clusters: [{name: dev}]\n")
    fake.up()
    adapters = fake.adapters(fake.lab, "", None)
    adapters.close = lambda: None
    monkeypatch.setattr("forge.app.secrets.Adapters", lambda *_: adapters)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "shop"}}
    adapters.kube("dev").cluster.put(secret | {"data": {"word": base64.b64encode(b"canary").decode()}})
    assert all_secrets(fake.lab, skip_unreachable=True).secret == {b"canary"}
    fake.fleet.clusters.clear()
    assert all_secrets(fake.lab, skip_unreachable=True).secret == set()
    with pytest.raises(ForgeError):
        all_secrets(fake.lab)


def test_a_password_in_a_services_rendered_variable_is_secret(tmp_path, brief_uptime):
    fake = FakeLab(tmp_path)
    fake.write(file("name: web, env: {URL: 'postgres://app:canary@db'}"))
    known = KnownValues()
    add_service_values(known, fake.up()[0].desired)
    assert b"canary" in known.secret
