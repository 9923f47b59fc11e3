"""A `patch` step on a real API server does what `kubectl patch` does, once."""

import json
import re

import pytest

from tests.forge.kit.released_forge import run_released

pytestmark = pytest.mark.apiserver

POD = "/spec/template/spec"
PASSWORD = "Kx7correcthorse"
CONTAINER = {
    "name": "app",
    "image": "app",
    "env": [{"name": "A", "value": PASSWORD}],
    "ports": [{"containerPort": 80}],
}
TEMPLATE = {
    "metadata": {"labels": {"app": "web"}},
    "spec": {
        "tolerations": [{"key": "gpu", "operator": "Exists"}],
        "volumes": [{"name": "tmp", "emptyDir": {}}],
        "containers": [CONTAINER | {"volumeMounts": [{"name": "tmp", "mountPath": "/a"}]}],
    },
}
ITEMS = [
    ("tolerations", {"operator": "Exists"}),
    ("tolerations", {"key": "spot", "operator": "Exists", "value": ""}),
    ("volumes", {"name": "conf", "configMap": {"name": "conf"}}),
    ("containers/0/env", {"name": "A", "value": ""}),
    ("containers/0/ports", {"containerPort": 81}),
    ("containers/0/ports", {"containerPort": 82}),
    ("containers/0/volumeMounts", {"name": "tmp", "mountPath": "/b", "readOnly": False}),
    ("containers", {"name": "side", "image": "side", "resources": {"limits": {"cpu": 0.5}}}),
]


def create(lab, kind, name, api_version="v1", **content):
    made = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **content}
    lab.cluster.run("kubectl", "create", "-n", lab.namespace, "-f-", stdin=json.dumps(made))


def create_deployment(lab, name):
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE}
    create(lab, "Deployment", name, "apps/v1", spec=spec)


def step(resource, patch, namespace="NS"):
    return f"type: patch, resource: {resource}, patch: {json.dumps(patch)}" + (
        f", namespace: {namespace}" if namespace else ""
    )


def test_each_item_is_added_as_by_kubectl_and_only_once(lab):
    operations = [{"op": "add", "path": f"{POD}/{path}/-", "value": item} for path, item in ITEMS]
    for name in ("web", "by-hand"):
        create_deployment(lab, name)
    lab.cluster.run(
        "kubectl",
        "patch",
        "deployment/by-hand",
        "-n",
        lab.namespace,
        "--type=json",
        "-p",
        json.dumps(operations),
    )
    expected = lab.get("deployment/by-hand", ".spec.template")
    lab.up(step("deployment/web", operations))
    assert lab.get("deployment/web", ".spec.template") == expected

    lab.run("kubectl set env deployment/web -c side GAINED=1")
    expected = lab.get("deployment/web", ".spec.template")
    lab.forge("status")
    lab.forge("up", "--replace", "step/east/app/01-patch")
    assert lab.get("deployment/web", ".spec.template") == expected


ELSEWHERE = {"kind": "ServiceAccount", "name": "agent", "namespace": "elsewhere"}
ADD_AGENT = [{"op": "add", "path": "/subjects/-", "value": {"kind": "ServiceAccount", "name": "agent"}}]
LABEL = {"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}


def create_binding(lab, name, subject):
    role = {"kind": "Role", "name": "view"}
    create(lab, "RoleBinding", name, "rbac.authorization.k8s.io/v1", roleRef=role, subjects=[subject])


def give_namespace(lab, binding):
    """Add a field to the second subject, as a controller would."""
    gain = json.dumps([{"op": "add", "path": "/subjects/1/namespace", "value": "gained"}])
    lab.cluster.run("kubectl", "patch", binding, "-n", lab.namespace, "--type=json", "-p", gain)


def test_an_item_is_added_beside_a_namesake_and_recognized_after_it_has_gained_a_field(lab):
    create_binding(lab, "agents", ELSEWHERE)
    lab.up(step("rolebinding/agents", ADD_AGENT))
    assert lab.get("rolebinding/agents", ".subjects[*].name") == "agent agent"

    give_namespace(lab, "rolebinding/agents")
    lab.forge("status")
    lab.configure(step("rolebinding/agents", [*ADD_AGENT, LABEL]))
    assert "subjects" not in lab.forge("plan", "--diff").stdout
    lab.forge("up")
    assert lab.get("rolebinding/agents", ".subjects[*].namespace") == "elsewhere gained"

    lose = json.dumps([{"op": "remove", "path": "/subjects/1"}])
    lab.cluster.run("kubectl", "patch", "rolebinding/agents", "-n", lab.namespace, "--type=json", "-p", lose)
    lab.forge("up")
    assert lab.get("rolebinding/agents", ".subjects[*].name") == "agent agent"


@pytest.mark.long
def test_a_released_lab_plans_only_the_item_that_was_taken_for_its_namesake(lab):
    create_binding(lab, "added", ELSEWHERE | {"name": "other"})
    create_binding(lab, "skipped", ELSEWHERE)
    lab.configure(step("rolebinding/added", ADD_AGENT), step("rolebinding/skipped", ADD_AGENT))
    run_released(lab.forge, "0.15.0", "up")
    give_namespace(lab, "rolebinding/added")
    assert "step/east/app/01" not in (plan := lab.forge("plan").stdout)
    assert "step/east/app/02-patch" in plan


def test_the_plan_shows_an_item_that_the_last_release_has_skipped(lab):
    create_deployment(lab, "web")
    held = step(
        "deployment/web",
        [{"op": "add", "path": f"{POD}/containers/0/ports/-", "value": {"containerPort": 81}}],
    )
    skipped = step(
        "deployment/web", [{"op": "add", "path": f"{POD}/tolerations/-", "value": {"operator": "Exists"}}]
    )
    lab.configure(held, skipped)
    run_released(lab.forge, "0.14.0", "up")
    assert "step/east/app/01" not in (plan := lab.forge("plan").stdout)
    assert "step/east/app/02-patch" in plan


@pytest.mark.parametrize(
    ("resource", "patch", "reason"),
    [
        (
            "deployment/web",
            [{"op": "add", "path": f"{POD}/containers/0/env/-", "value": {"name": "B", "value": 1}}],
            "cannot unmarshal number",
        ),
        ("deployment/web", {"spec": {"replica": 1}}, "unknown field"),
        ("job/once", {"spec": {"template": {"spec": {"hostname": "a"}}}}, "field is immutable"),
        (
            "pod/bare",
            [{"op": "add", "path": "/spec/containers/0/env/0/name", "value": "B"}],
            "pod updates may not change",
        ),
    ],
)
def test_a_refusal_gives_its_reason_and_not_the_object(lab, resource, patch, reason):
    pod = {"restartPolicy": "Never", "serviceAccountName": "own", "containers": [CONTAINER]}
    create_deployment(lab, "web")
    create(lab, "ServiceAccount", "own")
    create(lab, "Job", "once", "batch/v1", spec={"suspend": True, "template": {"spec": pod}})
    create(lab, "Pod", "bare", spec=pod)
    lab.configure(step(resource, patch))
    said = " ".join(lab.forge("up", check=1).stderr.split())
    assert reason in said
    assert PASSWORD not in said
    assert "containerport" not in said.lower()


@pytest.mark.parametrize("is_json", [False, True])
def test_a_number_becomes_text_where_kubernetes_needs_text(lab, is_json):
    create_deployment(lab, "web")
    number = "{{ cluster.properties.id }}"
    patch = {
        "metadata": {"labels": {"id": number, "input": "${env:ID}"}},
        "spec": {"minReadySeconds": number},
    }
    if is_json:
        patch = [
            {"op": "add", "path": "/metadata/labels", "value": {"id": number}},
            {"op": "add", "path": "/metadata/labels/input", "value": "${env:ID}"},
            {"op": "add", "path": "/spec/minReadySeconds", "value": number},
        ]
    lab.configure(step("deployment/web", patch), cluster="east, properties: {id: 2}")
    with (lab.forge.folder / "forge.yaml").open("a") as file:
        file.write("  inputs: [{name: ID, type: integer, default: 3, secret: false}]\n")
    lab.forge("up")
    assert (
        lab.get("deployment/web", ".metadata.labels.id}{.metadata.labels.input}{.spec.minReadySeconds")
        == "232"
    )


@pytest.fixture
def nodes(lab):
    names = [f"{lab.namespace}-{number}" for number in (1, 2)]
    for name in names:
        create(lab, "Node", name)
    yield names
    lab.cluster.run("kubectl", "delete", "node", *names)


def test_a_bare_kind_means_all_objects_only_if_it_is_cluster_scoped(lab, nodes):
    label = {"metadata": {"labels": {"lab": "NS"}}}
    lab.up(step("nodes", label, namespace=""))
    assert lab.run(f"kubectl get nodes -l lab={lab.namespace} -oname").count(lab.namespace) == len(nodes)
    lab.configure(step("configmaps", label, namespace=""))
    assert "is a namespaced kind" in lab.forge("up", check=None).stderr
    assert lab.run(f"kubectl get nodes,configmaps -A -l lab={lab.namespace} -oname") == ""


@pytest.mark.parametrize("resource", ["node/NS-1", "nodes, selector: '!absent'"])
def test_the_refusal_of_a_status_patch_prints_a_step_that_works(lab, nodes, resource):
    lab.configure(step(resource, {"status": {"capacity": {"lab.test/gpu": "4"}}}, namespace=""))
    refused = lab.forge("config", "validate", check=None)
    lab.up(re.search(r"\{(type: exec.*\])\}", refused.stdout + refused.stderr)[1])
    assert "lab.test/gpu" in lab.get(f"node/{nodes[0]}", ".status.capacity")


def test_a_status_patch_of_the_last_release_does_not_block_down(lab):
    create_deployment(lab, "web")
    lab.configure(step("deployment/web", {"spec": {"minReadySeconds": 3}, "status": {"replicas": 1}}))
    run_released(lab.forge, "0.14.0", "up")
    lab.forge("down", "-v")
    assert lab.get("deployment/web", ".spec.minReadySeconds") == ""


def test_a_token_that_kubernetes_fills_in_is_no_drift(lab):
    create(lab, "ServiceAccount", "agent")
    token = "type: secret, name: token, namespace: NS, secretType: kubernetes.io/service-account-token, annotations: {kubernetes.io/service-account.name: agent}"
    lab.up(token, "type: secret, name: copy, namespace: NS, from: {name: token}")
    lab.forge("status")


def test_a_zone_of_the_last_release_is_no_drift_and_outlasts_a_new_patch(lab):
    def corefile():
        return lab.cluster.run(
            "kubectl", "get", "configmap/coredns", "-nkube-system", "-ojsonpath={.data.Corefile}"
        )

    zone = "type: core-dns-forward, zone: west.test, upstreams: [127.0.0.1]"
    lab.cluster.run(
        "kubectl", "create", "configmap", "coredns", "-nkube-system", "--from-literal=Corefile=.:53 {\n}\n"
    )
    try:
        lab.configure(zone)
        run_released(lab.forge, "0.14.0", "up")
        assert lab.forge.data("plan")["changes"] == []
        lab.up(zone, step("configmap/coredns", {"data": {"Corefile": ".:53 {\n  log\n}\n"}}, "kube-system"))
        assert ("log" in corefile(), "west.test" in corefile()) == (True, True)
        lab.forge("down")
        assert corefile() == ".:53 {\n}\n"
    finally:
        lab.cluster.run("kubectl", "delete", "configmap/coredns", "-nkube-system")


def test_a_removed_patch_uncovers_the_one_before_it_without_a_second_pass(lab):
    create(lab, "ConfigMap", "settings", data={"v": "0"})
    steps = [step("configmap/settings", {"data": {"v": value}}) for value in "123"]
    lab.up(*steps)
    for count in (2, 1):
        lab.configure(*steps[:count])
        assert "another pass" not in lab.forge("up").stderr
        assert lab.get("configmap/settings", ".data.v") == str(count)
    lab.up(*steps)
    lab.forge("down")
    assert lab.get("configmap/settings", ".data.v") == "0"
