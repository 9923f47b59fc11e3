"""Which of a lab's values are collected as secrets."""

import base64
from contextlib import closing

import pytest

from forge.app.adapters import Adapters
from forge.app.secrets import add_cluster_secrets, add_service_values, all_secrets, lab_secrets, reason_mask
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
    ("entry", "is_secret"),
    [
        *((key, True) for key in ("tls.key", "token", "tls.crt", "passport", "ghost", "password_user")),
        *((key, False) for key in ("namespace", "host", "PGPORT", "username", "POSTGRES_DB", "db-name")),
    ],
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
        {"command": ["redis-server"], "args": ["--requirepass", "canary"]},
    ],
)
def test_a_password_of_any_container_is_secret(group, given):
    pod = {"spec": {"containers": [], group: [{"image": "app:1", **given}]}}
    assert b"canary" in secrets_in("Pod", pod)


@pytest.mark.parametrize(
    ("given", "secrets"),
    [
        ({"envFrom": [{"configMapRef": {"name": "settings"}}]}, {b"canary"}),
        ({"env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings"}}}]}, {b"canary"}),
        ({"envFrom": [{"configMapRef": {"name": "missing"}}]}, set()),
    ],
)
def test_a_password_that_a_pod_takes_from_a_config_map_is_secret(given, secrets):
    settings = manifest("v1", "ConfigMap", "shop", "settings") | {"data": {"PASSWORD": "canary", "B": "info"}}
    pod = manifest("v1", "Pod", "shop", "one") | {"spec": {"containers": [{"image": "app:1", **given}]}}
    known = KnownValues()
    add_cluster_secrets(known, kube_with(settings, pod), ["shop"])
    assert known.secret == secrets


def test_the_values_in_a_charts_files_count_like_those_in_the_step(tmp_path):
    (tmp_path / "east.yaml").write_text(
        "db: {password: !unsafe walnut, host: hazel, at: !!timestamp 2024-01-01}"
    )
    (tmp_path / "broken.yaml").write_text("{")
    (tmp_path / "token").write_text("pecan\n")
    files = "valuesFiles: ['{{ cluster.name }}.yaml', broken.yaml, later.yaml], setFile: {api.token: token}"
    fake = FakeLab(tmp_path)
    fake.write(
        f"{HEAD}  clusters: [{{name: east, stacks: [s]}}]\n"
        f"  stacks: {{s: {{steps: [{{type: helm, release: r, chart: c, {files}}}]}}}}\n"
    )
    with closing(Adapters(fake.lab, "embedded", Owner("", ""))) as adapters:
        assert lab_secrets(fake.lab, fake.lab.load(), None, adapters).secret == {b"walnut", b"pecan"}


def test_a_generated_secret_may_be_missing_but_not_unreadable(tmp_path, monkeypatch):
    fake = FakeLab(tmp_path)
    fake.write(HEAD + "  secrets: [{name: key}]\n")
    loaded = fake.lab.load()
    monkeypatch.setattr(Adapters, "material", FakeMaterial(Shelf()))
    with closing(Adapters(fake.lab, "embedded", Owner("", ""))) as adapters:
        assert not lab_secrets(fake.lab, loaded, None, adapters).secret
        value = tmp_path / secret_path("key")
        value.parent.mkdir(parents=True)
        value.touch()
        with pytest.raises(ForgeError, match="secret key"):
            lab_secrets(fake.lab, loaded, None, adapters)


@pytest.fixture
def with_a_secret(tmp_path, monkeypatch):
    """A lab whose cluster `dev` has a Secret with the value `canary`."""
    fake = FakeClusterLab(tmp_path, Machine())
    fake.write(HEAD + "  clusters: [{name: dev}]\n")
    fake.up()
    adapters = fake.adapters(fake.lab, "", None)
    adapters.close = lambda: None
    monkeypatch.setattr("forge.app.secrets.Adapters", lambda *_: adapters)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "shop"}}
    adapters.kube("dev").cluster.put(secret | {"data": {"word": base64.b64encode(b"canary").decode()}})
    return fake


def test_a_clusters_secrets_are_skipped_only_on_request_and_if_it_is_unreachable(with_a_secret):
    fake = with_a_secret
    assert all_secrets(fake.lab, skip_unreachable=True).secret == {b"canary"}
    fake.fleet.clusters.clear()
    assert all_secrets(fake.lab, skip_unreachable=True).secret == set()
    with pytest.raises(ForgeError):
        all_secrets(fake.lab)


@pytest.mark.parametrize("edit", ["  unknown: 1\n", "  inputs: [{name: NEVER_SET, secret: true}]\n"])
def test_a_terminal_masks_a_clusters_secrets_while_forge_yaml_cannot_be_loaded(with_a_secret, edit):
    lab = with_a_secret.lab
    properties = ", properties: {bot: '${env:NEVER_SET}'}"
    with_a_secret.write(f"{HEAD}{edit}  clusters: [{{name: dev{properties}}}]\n")
    assert reason_mask(lab, withholds=False)("dev", "cannot send canary") == "cannot send ***"
    assert "is withheld" in reason_mask(lab, withholds=True)("dev", "cannot send canary")


def test_a_password_in_a_services_rendered_variable_is_secret(tmp_path, brief_uptime):
    fake = FakeLab(tmp_path)
    fake.write(file("name: web, env: {URL: 'postgres://app:canary@db'}"))
    known = KnownValues()
    add_service_values(known, fake.up()[0].desired)
    assert b"canary" in known.secret
