"""Random labs of a hub and a spoke, whose steps share objects, captures, files and Secrets.

A lab is a list of steps. Each is a dict of its forge.yaml fields, plus `id`, `stack` and, for a manifest,
`objects`. In every text, LAB stands for the lab's namespace, in which the ConfigMap `foreign` exists already.
"""

import json
from copy import deepcopy

STACKS = {"hub": "hub", "spoke": "spoke", "join": "hub"}
"""The cluster of each stack, in the order in which a script would run them."""
OWN_FIELDS = ("id", "stack", "objects")
CAPTURED = "{{ captures.hub.k }}"
KUBECONFIG = ".forge/runtime/spoke.kubeconfig"
INPUTS = {"TAG": ("8412345", "1.30", "v{{1}}"), "ON": ("false", "yes")}
MAPS = ("a", "b")
NOT_GENERATED = {
    "url",
    "kustomize",
    "template-manifest",
    "template-file",
    "deployment",
    "service",
    "delete",
}
NOT_GENERATED |= {"wait", "http-wait", "for-each", "metallb-auto-pool"}
"""The step types that only tests/real/convergence generates."""
COREFILE = ".:53 {\n    errors\n}\n"
SOURCES = (*(("configMapRef", name) for name in (*MAPS, "copy", "foreign", "charted")), *(("secretRef", name) for name in ("ca", "plain", "copy")))  # fmt: skip
POD = "/spec/template/spec"
ITEMS = (
    (f"{POD}/tolerations/-", {"operator": "Exists"}),  # wider than the one that is there
    (f"{POD}/tolerations/-", {"key": "spot", "operator": "Exists", "value": ""}),
    (f"{POD}/containers/0/ports/-", {"containerPort": 90}),  # it gets a protocol
    (f"{POD}/volumes/-", {"name": "conf", "configMap": {"name": "a"}}),  # it gets a mode
    (f"{POD}/containers/-", {"name": "side", "image": "side:1", "resources": {"limits": {"cpu": 0.5}}}),
)
"""The list items that a JSON patch may add, each with its path."""
LOOK = ("get", "configmap,secret,deployment", "-ojson")
"""The arguments with which each `exec` step logs what it sees."""


def _labels(rng, prefix):
    return {f"{prefix}{n}": rng.choice("xy") for n in rng.sample(range(3), rng.randint(0, 2))}


def _data(rng):
    return {key: rng.choice("123") for key in ("v", *rng.sample("wx", rng.randint(0, 2)))}


def _deployment(name, rng):
    container = {
        "name": "app",
        "image": f"app:{rng.randrange(2)}",
        "args": rng.choice((["--a"], ["--a", "--b"])),
    }
    if rng.random() < 0.5:
        container["env"] = [{"name": "MODE", "value": rng.choice("xy")}]
    container["envFrom"] = [{ref: {"name": one, "optional": True}} for ref, one in rng.sample(SOURCES, 4)]
    container["ports"] = [{"containerPort": 80}]
    lists = {
        "tolerations": [{"key": "gpu", "operator": "Exists"}],
        "volumes": [{"name": "tmp", "emptyDir": {}}],
    }
    pod = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], **lists}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": name}}, "template": pod}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def _object(name, rng):
    kind, _, name = name.partition("/")
    if kind == "deployment":
        return _deployment(name, rng)
    content = {
        "namespace": {"kind": "Namespace", "metadata": {"name": name, "labels": _labels(rng, "m")}},
        "configmap": {"kind": "ConfigMap", "data": _data(rng)},
        "secret": {"kind": "Secret", "type": "lab.test/ca", "data": {"v": rng.choice(("MQ==", "Mg=="))}},
        "serviceaccount": {"kind": "ServiceAccount"},
    }[kind]
    return {"apiVersion": "v1", "metadata": {"name": name}, **content}


def _manifest(rng, _):
    pool = [
        "namespace/LAB-x",
        *(f"configmap/{n}" for n in MAPS),
        "secret/ca",
        "deployment/web",
        "serviceaccount/agent",
    ]
    return {"objects": {name: _object(name, rng) for name in rng.sample(pool, rng.randint(2, 5))}}


def _patch(rng, step_id):
    container = "/spec/template/spec/containers/0"
    workload = rng.choice(("deployment/web", "deployment/charted"))
    config = "configmap/" + rng.choice((*MAPS, "foreign", "foreign", "charted", "copy"))
    variable = {"name": rng.choice(("MODE", "EXTRA")), "value": step_id}
    item_path, item = rng.choice(ITEMS)
    corefile = f".:53 {{\n    {step_id}\n}}" + rng.choice(("", "\n"))
    resource, patch = rng.choice(
        [
            (config, {"data": {rng.choice("vwz"): rng.choice(("1", step_id))}}),
            (
                config,
                {
                    "data": {rng.choice("wz"): rng.choice((None, step_id))},
                    "metadata": {"labels": {"p": step_id}},
                },
            ),
            (config, [{"op": "add", "path": "/data/" + rng.choice("vz"), "value": step_id}]),
            (
                workload,
                {"spec": {"template": {"spec": {"containers": [{"name": "app", "env": [variable]}]}}}},
            ),
            (workload, [{"op": "replace", "path": f"{container}/image", "value": f"app:{step_id}"}]),
            (workload, [{"op": "add", "path": f"{container}/args/-", "value": f"--{step_id}"}]),
            (
                workload,
                [
                    {"op": "add", "path": f"{container}/args/-", "value": word}
                    for word in (f"--{step_id}", "true")
                ],
            ),
            ("namespace/LAB-x", {"metadata": {"labels": {"p": step_id}}}),
            (workload, [{"op": "add", "path": item_path, "value": item}]),
            (workload, [{"op": "add", "path": item_path, "value": item}]),
            ("configmap/coredns", {"data": {"Corefile": corefile}}),
            ("configmap/coredns", [{"op": "replace", "path": "/data/Corefile", "value": corefile}]),
        ]
    )
    where = {"namespace": "kube-system"} if resource == "configmap/coredns" else {}
    return {"resource": resource, "patch": patch, **where}


def _configmap(rng, _):
    if rng.random() < 0.4:
        return {"name": "copy", "from": {"cluster": "hub", "name": rng.choice((*MAPS, "foreign"))}}
    return {
        "name": rng.choice(MAPS),
        "data": _data(rng) | rng.choice(({}, {"c": CAPTURED}, {"t": "${env:TAG}"})),
    }


def _secret(rng, _):
    return rng.choice(
        [
            {"name": "copy", "from": {"cluster": "hub", "name": "ca"}},
            {"name": "spoke", "files": {"value": KUBECONFIG}},
            {"name": "plain", "data": _data(rng)},
            {
                "name": "token",
                "secretType": "kubernetes.io/service-account-token",
                "annotations": {"kubernetes.io/service-account.name": "default-of-lab"},
            },
        ]
    )


def _helm(rng, _):
    values = {"level": rng.choice("123"), "tag": "${env:TAG}", "on": "${env:ON}", "extra": rng.random() < 0.5}
    return {"release": "app", "chart": "chart", "values": values}


GENERATORS = {
    "manifest": _manifest,
    "namespace": lambda rng, _: {"name": "LAB-x", "labels": _labels(rng, "n")},
    "patch": _patch,
    "configmap": _configmap,
    "secret": _secret,
    "helm": _helm,
    "exec": lambda _, step_id: {"command": ["sh", "-c", f"kubectl {' '.join(LOOK)} >seen-$(date +%s%N)-{step_id}.json"]},
    "core-dns-forward": lambda rng, _: {"zone": rng.choice(("x.test", "y.test")), "upstreams": [f"10.0.0.{rng.randint(1, 2)}"]},
    "capture": lambda rng, _: {"resource": f"configmap/{rng.choice(MAPS)}", "jsonpath": "{.data.v}", "key": "k", "follow": True},
    "kubeconfig": lambda *_: {"serviceAccount": "agent", "namespace": "LAB", "target": KUBECONFIG, "address": "host"},
}  # fmt: skip


def edited(steps, rng, kinds, add=None):
    """Return the steps after one random edit that keeps them valid, or with a new step of the type *add*."""
    for _ in range(300):
        candidate = deepcopy(steps)
        action = (
            "add"
            if add or not steps
            else rng.choice(("add", "add", "remove", "remove", "move", "change", "change"))
        )
        if action == "add":
            kind = add or rng.choice((*kinds, "patch", "patch", "manifest"))
            step = {"type": kind, "id": f"s{rng.randrange(10**4)}", "stack": rng.choice(list(STACKS))}
            candidate.insert(rng.randint(0, len(steps)), step | GENERATORS[kind](rng, step["id"]))
        else:
            index = rng.randrange(len(candidate))
            step = candidate.pop(index)
            if action == "move":
                candidate.insert(rng.randint(0, len(candidate)), step)
            elif action == "change":
                kept = {key: step[key] for key in ("type", "id", "stack")}
                candidate.insert(index, kept | GENERATORS[step["type"]](rng, step["id"]))
        candidate.sort(key=lambda step: list(STACKS).index(step["stack"]))
        if candidate != steps and _is_valid(candidate):
            return candidate
    return steps


def made_by(step):
    """Return the objects that a step applies, as kind/name."""
    if step["type"] == "helm":
        return {"configmap/charted", "deployment/charted"}
    return {f"{step['type']}/{step['name']}"} if "name" in step else set(step.get("objects", ()))


def _is_valid(steps):
    """Whether a script that runs the steps in order would succeed, and reads only values that are final."""
    present = {"hub": {"configmap/foreign", "configmap/coredns"}, "spoke": {"configmap/foreign"}}
    final, available = set(), set()
    for step in steps:
        cluster, kind, text = STACKS[step["stack"]], step["type"], json.dumps(step)
        written = made_by(step) | ({step["resource"]} if kind == "patch" else set())
        if cluster == "hub" and written & final:
            return False
        if kind in ("patch", "capture") and step["resource"] not in present[cluster]:
            return False
        if "from" in step:
            source = f"{kind}/{step['from']['name']}"
            if source not in present["hub"]:
                return False
            final.add(source)
        if (CAPTURED in text and "capture" not in available) or (
            "files" in step and "kubeconfig" not in available
        ):
            return False
        once = _only_once(step, cluster)
        if once in available or (kind == "core-dns-forward" and cluster != "hub"):
            return False
        if kind == "capture":
            final.add(step["resource"])
        is_misplaced = step["stack"] != {"capture": "hub", "kubeconfig": "spoke"}.get(kind, step["stack"])
        if is_misplaced or (kind == "kubeconfig" and "serviceaccount/agent" not in present[cluster]):
            return False
        available.add(once)
        present[cluster] |= made_by(step)
    return True


def _only_once(step, cluster):
    """Return what no other step may have too. A script would add a list item twice, and Forge adds it once."""
    kind = step["type"]
    if kind == "patch" and isinstance(step["patch"], list) and isinstance(step["patch"][0]["value"], dict):
        return cluster, step["resource"], json.dumps(step["patch"])
    return {
        "capture": kind,
        "kubeconfig": kind,
        "helm": (kind, cluster),
        "core-dns-forward": step.get("zone"),
    }.get(kind, step["id"])


CHART = {
    "chart/Chart.yaml": "{apiVersion: v2, name: app, version: 1.0.0}",
    "chart/templates/all.yaml": """\
apiVersion: v1
kind: ConfigMap
metadata: {name: charted}
data:
  v: "{{ .Values.level }}"
  seen: "{{ .Values.tag }} {{ if .Values.on }}on{{ else }}off{{ end }}"
  {{ if .Values.extra }}w: "1"{{ end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: charted}
spec:
  replicas: 0
  selector: {matchLabels: {app: charted}}
  template:
    metadata: {labels: {app: charted}}
    spec:
      tolerations: [{key: gpu, operator: Exists}]
      volumes: [{name: tmp, emptyDir: {}}]
      containers:
        - name: app
          image: "app:{{ .Values.level }}"
          args: [--a]
          ports: [{containerPort: 80}]
          envFrom: [{configMapRef: {name: charted}}, {configMapRef: {name: a, optional: true}}]
""",
}


def manifest_text(step):
    return "".join(f"---\n{json.dumps(one)}\n" for one in step["objects"].values())


def files(steps):
    """Return the lab's files by path."""
    found = dict(CHART)
    stacks = {name: {"steps": []} for name in STACKS}
    for step in steps:
        fields = {key: value for key, value in step.items() if key not in OWN_FIELDS}
        if "objects" in step:
            fields["path"] = f"{step['id']}.yaml"
            found[fields["path"]] = manifest_text(step)
        stacks[step["stack"]]["steps"].append(fields | {"timeout": "60s"})
    clusters = [
        {
            "name": name,
            "driver": "existing",
            "context": name,
            "stacks": [s for s in STACKS if STACKS[s] == name],
        }
        for name in ("hub", "spoke")
    ]
    inputs = [
        {"name": "TAG", "type": "string", "secret": False},
        {"name": "ON", "default": False, "secret": False},
    ]
    spec = {"runtime": {"provider": "embedded"}, "inputs": inputs, "clusters": clusters, "stacks": stacks}
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "LAB"}}
    return found | {"forge.yaml": json.dumps(head | {"spec": spec}, indent=1)}
