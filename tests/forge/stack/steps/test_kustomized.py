"""`images` and `patches`, with the real `kubectl kustomize`."""

import json
import posixpath

import pytest

from forge.errors import ForgeError, OperationFailed
from forge.host.files import LabFiles
from forge.spec.kustomize import ImageOverride
from forge.spec.redaction.values import without_secrets
from forge.stack.objects.kustomization_files import read_kustomization
from forge.stack.objects.kustomized import images_in, unused_images
from tests.forge.spec.reading import problems

APP = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager}
spec:
  template:
    spec:
      containers:
        - {name: manager, image: "controller:latest", args: [--a], livenessProbe: {tcpSocket: {port: http}}}
---
apiVersion: v1
kind: Secret
metadata: {name: keys}
stringData: {password: canary}
"""
PROBE = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager}
spec: {template: {spec: {containers: [{name: manager, livenessProbe: {tcpSocket: {port: 80}}}]}}}
"""
ADD_FLAG = '- {op: add, path: /spec/template/spec/containers/0/args/-, value: "--{{ cluster.name }}"}'
SECRET = "{apiVersion: v1, kind: Secret, metadata: {name: keys}, %s}"
IMAGES = [{"name": "controller", "newName": "lab/operator", "newTag": "{{ cluster.name }}"}]
needs_kubectl = pytest.mark.needs("kubectl")


def step(**fields):
    return json.dumps({"type": "manifest", "path": "config/app.yaml"} | fields)


@needs_kubectl
@pytest.mark.parametrize(("kind", "name"), [("manifest", "manager"), ("kustomize", "demo-manager")])
def test_objects_change_on_their_way_in_and_files_do_not(fake, kind, name):
    lab, cluster = fake
    files = {"app.yaml": APP, "kustomization.yaml": "{namePrefix: demo-, resources: [app.yaml]}"}
    for file, text in files.items():
        lab.write(f"config/{file}", text)
    lab.write("probe.yaml", PROBE)
    patches = [{"path": "probe.yaml"}, {"patch": ADD_FLAG, "target": {"kind": "Deployment"}}]
    written = step(type=kind, path="config", images=IMAGES, patches=patches)

    (first,) = lab.run(written)

    pod = cluster.objects["apps/v1", "Deployment", "default", name]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert (container["image"], container["args"]) == ("lab/operator:east", ["--a", "--east"])
    assert container["livenessProbe"]["tcpSocket"] == {"port": 80}
    assert {path.name: path.read_text() for path in (lab.folder / "lab/config").iterdir()} == files

    lab.write("probe.yaml", SECRET % "$patch: delete")
    (second,) = lab.run(written)
    assert second.fingerprint != first.fingerprint
    assert cluster.inventory() == {f"Deployment default/{name}"}


@needs_kubectl
def test_a_patched_percentage_may_become_a_number(fake):
    lab, cluster = fake
    budget = "{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {limit: %s}}"
    lab.write("config/app.yaml", budget % "25%")
    lab.run(step(patches=[{"patch": budget % 0}]))
    assert cluster.objects["v1", "Service", "default", "a"]["spec"]["limit"] == 0


@needs_kubectl
def test_no_text_changes_its_type(fake):
    lab, cluster = fake
    texts = [
        "y",
        "on",
        "No",
        "null",
        "1e3",
        "0189",
        "0o17",
        "1_000",
        "2026-01-01",
        "",
        "a\nb\n",
        "é 😀",
        "a b" * 99,
    ]
    data = {f"key{index}": text for index, text in enumerate(texts)} | {"80": "port", "n": "key"}
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": data}
    lab.write("config/app.yaml", json.dumps(document).encode("utf-16"))
    lab.run(step(images=IMAGES))
    assert cluster.objects["v1", "ConfigMap", "default", "a"]["data"] == data


@needs_kubectl
@pytest.mark.parametrize(
    "patch",
    [
        "password: canary",
        "{password: [canary",
        SECRET % "stringData: [canary]",
        SECRET % "stringData: {password: {canary: 1}}",
        "- {op: replace, path: /no/such, value: canary}",
        "- {op: wrong, path: /a, value: canary}",
    ],
)
def test_a_bad_patch_applies_nothing_and_is_not_quoted(fake, patch):
    lab, cluster = fake
    lab.write("config/app.yaml", APP)
    written = step(patches=[{"patch": patch, "target": {"kind": "Secret"}}])
    with pytest.raises(OperationFailed, match="kubectl kustomize failed") as failed:
        lab.run(written)
    assert failed.value.detail
    assert "canary" not in f"{failed.value.detail} {without_secrets(json.loads(written))}"
    assert not cluster.inventory()


def test_an_image_that_nothing_uses_is_named():
    images = [ImageOverride(name=name, newTag="2") for name in ("host:5000/app", "host:5000/ap")]
    assert list(unused_images(images, [{"image": "host:5000/app:2"}])) == ["host:5000/ap"]


def test_a_container_named_like_the_image_is_no_use_of_it():
    container = {"name": "nginx", "image": "docker.io/library/nginx:1.25"}
    assert list(unused_images([ImageOverride(name="nginx", newTag="1.27")], [container])) == ["nginx"]


def test_the_images_to_choose_from_are_found_at_any_depth():
    pod = {"initContainers": [{"image": "first"}], "containers": [{"image": "second", "args": ["image"]}]}
    schema = {"properties": {"image": {"type": "string"}}}
    assert list(images_in([{"spec": {"template": {"spec": pod}}}, schema])) == ["first", "second"]


@pytest.mark.parametrize(
    "fields",
    [{"images": [{"name": "a"}]}, {"patches": [{}]}, {"patches": [{"patch": "a", "path": "b"}]}],
    ids=str,
)
def test_an_entry_must_say_what_to_do(fields):
    assert [one.code for one in problems(f"  stacks: {{s: {{steps: [{step(**fields)}]}}}}\n")] == ["FG0105"]


@needs_kubectl
@pytest.mark.parametrize("images", [[], IMAGES])
def test_a_file_outside_the_kustomization_is_loaded_and_hashed(fake, images):
    lab, cluster = fake
    generator = "{name: app, files: [text=../shared/text], options: {disableNameSuffixHash: true}}"
    lab.write("config/kustomization.yaml", f"configMapGenerator: [{generator}]")
    fingerprints = set()
    for text in ("one", "two"):
        lab.write("shared/text", text)
        (applied,) = lab.run(step(type="kustomize", path="config", images=images))
        fingerprints.add(applied.fingerprint)
        assert cluster.objects["v1", "ConfigMap", "default", "app"]["data"] == {"text": text}
    assert len(fingerprints) == 2


@needs_kubectl
def test_a_file_outside_the_labs_root_is_not_loaded(fake):
    lab, cluster = fake
    (lab.folder / "private").write_text("canary")
    lab.write("config/kustomization.yaml", "configMapGenerator: [{name: app, files: [../../private]}]")
    with pytest.raises(ForgeError, match="private"):
        lab.run(step(type="kustomize", path="config"))
    assert cluster.inventory() == set()


def test_a_downloaded_chart_is_no_input_but_a_local_one_is(tmp_path):
    charts = "[{name: far, repo: 'https://charts.test', version: 1.0.0}, {name: near}]"
    (tmp_path / "kustomization.yaml").write_text(f"helmCharts: {charts}")
    for folder in ("far-1.0.0/far", "near"):
        (tmp_path / "charts" / folder).mkdir(parents=True)
        (tmp_path / "charts" / folder / "Chart.yaml").touch()
    found = read_kustomization(".", LabFiles(tmp_path, tmp_path / ".forge"))
    assert sorted(map(posixpath.normpath, found.files)) == ["charts/near/Chart.yaml", "kustomization.yaml"]
