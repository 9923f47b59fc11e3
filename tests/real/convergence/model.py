"""Random stacks, and random edits that keep them valid.

A step is a dict of its forge.yaml fields, plus `id`, `stack`, `text` and `objects`, which determine its files.
In every file, LAB stands for the lab's namespace and @ for the step's id.
"""

import hashlib
import json
from copy import deepcopy

import yaml

NAMES = ("a", "b", "c", "d")
NAMESPACE = (None, None, None, "LAB", "LAB-x")
CAPTURED = "{{ captures.east.k }}"
COMMON = {"retries": (None, 1), "timeout": (None, "120s"), "when": (None, None, None, "a == a", "a == b")}
FIXED = {"awaitReady": False}  # the cluster has no kubelet
DATA = {
    "name": NAMES,
    "namespace": NAMESPACE,
    "data": (None, {"v": "1"}, {"v": "2", "w": "3"}, {"v": CAPTURED}),
    "files": (None, None, {"f": "@/text"}, {"g": "out/one"}),
}
POLL = {"timeout": ("60s", "90s"), "interval": ("100ms", "200ms")}
RESOURCE = {"resource": tuple(f"configmap/{name}" for name in NAMES), "namespace": NAMESPACE}
EACH_MANIFEST = {"type": "template-manifest", "path": "each.yaml"}
EACH_FILE = {"type": "template-file", "source": "@/text", "target": "out/{{ item }}"}
FIELDS = {
    "manifest": {"path": ("@/objects", "@/objects/all.yaml")},
    "template-manifest": {"path": ("@/objects/all.yaml", "@/copy.yaml")},
    "kustomize": {"path": ("@/objects", "@/overlay")},
    "url": {"url": ("HTTPS/LAB/@/objects/all.yaml", "HTTPS/LAB/@/copy.yaml"), "sha256": ("SHA",)},
    "helm": {
        "release": ("one", "two", "three"),
        "chart": ("@/chart", "./@/chart"),
        "repo": (None, None, None, "HTTP/LAB/@"),
        "version": (None, "1.0.0", "2.0.0"),
        "namespace": NAMESPACE,
        "values": (None, {"x": 1}, {"x": "y", "z": [True]}, {"x": CAPTURED}),
        "valuesFiles": (None, ["@/text"]),
        "wait": (None, True),
        "plainHttp": (None, True),
        "skipCrds": (None, True),
    },
    "namespace": {"name": ("LAB-x",)},
    "configmap": DATA,
    "secret": {
        **DATA,
        "secretType": (None, None, "lab.test/x"),
        "secrets": (None, {"s": "token"}),
        "overwrite": (None, True),
    },
    "deployment": {
        "name": NAMES[:2],
        "namespace": NAMESPACE,
        "image": ("i:1", "i:2"),
        "args": (None, ["x"], [CAPTURED]),
        "replicas": (None, 0, 2),
    },
    "service": {"name": NAMES[:2], "namespace": NAMESPACE, "port": (80, 81)},
    "delete": {**RESOURCE, "path": (None, "@/copy.yaml")},
    "wait": {**RESOURCE, "timeout": POLL["timeout"], "condition": ("exists", "jsonpath={.kind}=ConfigMap")},
    "capture": {
        **RESOURCE,
        **POLL,
        "jsonpath": ("x{.data.v}", "x{.data.v}", "{.kind}"),
        "key": ("k", "k", "k", "l"),
    },
    "http-wait": {
        **POLL,
        "url": ("HTTP/LAB/@/text", "HTTPS/LAB/@/text"),
        "status": (None, 200),
        "contains": (None, "t:"),
        "ca": (None, "ca.pem"),
    },
    "exec": {"command": (["true"], ["cat", "@/text"]), "env": (None, {"A": "1"}, {"A": CAPTURED})},
    "template-file": {"source": ("@/text", "captured"), "target": ("out/one", "out/one", "out/two")},
    "kubeconfig": {
        "serviceAccount": ("default", "robot"),
        "namespace": ("LAB", "LAB-x"),
        "target": ("out/kube1", "out/kube2"),
        "context": (None, "other"),
        "address": (None, "host"),
        "lifetime": (None, "2h"),
    },
    "for-each": {
        "property": ("few", "many"),
        "steps": ([EACH_MANIFEST], [EACH_FILE], [EACH_MANIFEST, EACH_FILE]),
    },
    "core-dns-forward": {"zone": ("a.LAB", "b.LAB"), "upstreams": (["127.0.0.2"], ["127.0.0.3:54"])},
    # An existing cluster has no address pool, so this step can only be skipped.
    "metallb-auto-pool": {"name": NAMES, "when": ("a == b",)},
}
"""The choices for each field of each step type. None leaves the field out."""
CARRIERS = ("manifest", "template-manifest", "kustomize", "url", "helm")
IGNORING = (None, [{"jsonPointers": ["/data/i"]}], [{"kind": "ConfigMap", "jsonPointers": ["/*/i", "/spec"]}])
for _kind in (*CARRIERS, "namespace", "configmap", "secret", "deployment", "service", "metallb-auto-pool"):
    FIELDS[_kind] = FIELDS[_kind] | {"ignoreDifferences": IGNORING}
NOT_VARIED = {
    "exec": ("secrets", "stdin", "nodes", "unless", "undo", "capture", "secret", "reads", "writes"),
    "capture": ("secret", "follow"),
    "wait": ("selector",),
    "helm": ("mayRegenerate", "setFile"),
    "kustomize": ("images", "patches", "mayRegenerate"),
    **dict.fromkeys(("manifest", "template-manifest", "url"), ("images", "patches", "namespace")),
    **dict.fromkeys(("namespace", "deployment", "service"), ("labels", "annotations")),
    **dict.fromkeys(("configmap", "secret"), ("labels", "annotations", "from")),
}
"""Fields that test_exec.py, test_kustomized.py, test_namespace.py and the labs' tests cover instead."""
PROPERTIES = {"few": ["d"], "many": ["d", "e"]}


def edited(steps, rng, add=None):
    """Return the steps after one random edit, or with a step of type *add* if there is room for one."""
    for _ in range(300):
        candidate = deepcopy(steps)
        _edit(candidate, rng, add)
        candidate.sort(key=lambda step: step["stack"])
        if candidate != steps and _is_valid(candidate):
            return candidate
    return steps


def _edit(steps, rng, add):
    action = rng.choice(("add", "add", "remove", "reorder", "field", "field", "content", "move", "move"))
    if add or action == "add" or not steps:
        kind = add or rng.choice((*FIELDS, *CARRIERS, "helm", "helm", "capture", "configmap"))
        step = {name: rng.choice(choices) for name, choices in (COMMON | FIELDS[kind]).items()}
        step |= {"type": kind, "id": f"s{rng.randrange(10**6)}", "stack": rng.choice("pq"), **_content(rng)}
        steps.insert(
            rng.randint(0, len(steps)), step | ({"when": None} if add and "when" not in FIELDS[kind] else {})
        )
        return
    step, carriers = rng.choice(steps), [step for step in steps if step["type"] in CARRIERS]
    if action in ("remove", "reorder"):
        steps.remove(step)
    if action == "reorder":
        steps.insert(rng.randint(0, len(steps)), step | {"stack": rng.choice("pq")})
    elif action == "field":
        name, choices = rng.choice(list((COMMON | FIELDS[step["type"]]).items()))
        step[name] = rng.choice(choices)
    elif action == "content":
        step |= _content(rng)
    elif action == "move" and len(carriers) > 1:
        source, target = rng.sample(carriers, 2)
        if source["objects"]:
            target["objects"][source["objects"].popitem()[0]] = rng.randrange(4)


def _content(rng):
    pool = [*(f"configmap/{name}" for name in NAMES), "secret/a", "service/a", "deployment/a"]
    objects = {name: rng.randrange(4) for name in rng.sample(pool, rng.randint(1, 3))}
    return {"text": f"t: {rng.randrange(9)}", "objects": objects}


def touched(step):
    """Return what a step writes, deletes or reads, as `namespace/kind/name`."""
    if step["type"] in CARRIERS or step.get("path"):
        names = list(step["objects"])
    elif step["type"] == "for-each":
        names = [f"configmap/{n}" for n in PROPERTIES[step["property"]] if EACH_MANIFEST in step["steps"]]
    else:
        names = [f"{step['type']}/{step['name']}"] if "name" in step else [step.get("resource")]
    return {f"{step.get('namespace') or 'LAB'}/{name}" for name in names if name}


def _is_valid(steps):
    """Whether a fresh `up` would succeed."""
    for field in ("release", "target", "key", "property"):
        values = [step[field] for step in steps if field in step]
        if len(values) != len(set(values)):
            return False
    present, written, available = set(), set(), set()
    for step in steps:
        kind, objects, text = step["type"], touched(step), json.dumps(step)
        needs = {"k"} if "capture" in text and kind != "capture" else set()
        if (needs | ({"out/one"} if '"g"' in text else set())) - available:
            return False
        if step["when"] == "a == b":
            continue
        available |= {step.get("key"), step.get("target")}
        if kind == "delete":
            present -= objects
        elif kind in ("wait", "capture"):
            if objects - present:
                return False
        else:
            # Only ConfigMaps can be merged whatever the steps say, and no pod ever becomes ready.
            clashes = any(kind == "helm" or "/configmap/" not in name for name in objects & written)
            if clashes or (step.get("wait") and "deployment/a" in step["objects"]):
                return False
            present, written = present | objects, written | objects
    return True


def _manifest(resource, variant):
    kind, name = resource.split("/")
    meta = {"name": name, "labels": {f"l{variant}": "x"}}
    labels, container = {"app": name}, {"name": f"c{variant % 2}", "image": f"i:{variant}"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    body = {
        "configmap": {
            "kind": "ConfigMap",
            "data": {"v": str(variant), f"k{variant}": "x", "i": "x", "e": ""},
        },
        "secret": {
            "kind": "Secret",
            ("data", "stringData")[variant // 2]: {"v": f"MTI{variant}", f"k{variant}": "eA=="},
        },
        "service": {"kind": "Service", "spec": {"ports": [{"port": 80 + variant}]}},
        "deployment": {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "spec": {"selector": {"matchLabels": labels}, "template": pod},
        },
    }[kind]
    return "---\n" + yaml.safe_dump(json.loads(json.dumps({"apiVersion": "v1", "metadata": meta, **body})))


def files(steps):
    """Return the lab's files by path."""
    config_map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: '%s'}\ndata:\n  v: %s\n"
    found = {"captured": CAPTURED, "each.yaml": config_map % ("{{ item }}", "each")}
    stacks = {"p": {"steps": []}, "q": {"steps": []}}
    for step in steps:
        manifest = "".join(_manifest(*item) for item in step["objects"].items()) or "---\n"
        digest = hashlib.sha256(manifest.encode()).hexdigest()
        fields = {name: step[name] for name in ("type", *COMMON, *FIELDS[step["type"]]) if step[name]}
        fields |= FIXED
        if "path" in fields:
            fields.pop("resource", None)
        if "repo" in fields:  # a published version never changes
            fields |= {"chart": "chart", "version": f"{step['version'] or '0.1.0'}-h{digest[:8]}"}
        is_split = step["type"] == "helm" and "repo" not in fields and step["text"] > "t: 4"
        metadata = {"apiVersion": "v2", "name": "chart", "version": fields.get("version", "0.1.0")}
        part = {"name": "part", "version": "1.0.0"}
        own = {
            "text": step["text"],
            "copy.yaml": manifest,
            "objects/all.yaml": manifest,
            "objects/kustomization.yaml": "resources: [all.yaml]",
            "overlay/kustomization.yaml": "{resources: [../objects], commonAnnotations: {by: overlay}}",
            "chart/Chart.yaml": json.dumps(
                metadata | {"dependencies": [part | {"repository": "file://../part"}] * is_split}
            ),
            "chart/.helmignore": "ignored.yaml",
            "chart/templates/ignored.yaml": step["text"],
            "chart/templates/all.yaml": "" if is_split else manifest,
            "part/Chart.yaml": json.dumps(metadata | part),
            "part/templates/all.yaml": manifest,
            "chart/templates/values.yaml": config_map
            % ("{{ .Release.Name }}", "{{ toJson .Values | quote }}"),
        }
        found |= {f"{step['id']}/{path}": text for path, text in own.items()}
        text = json.dumps(fields).replace("@", step["id"]).replace("SHA", digest)
        stacks[step["stack"]]["steps"].append(json.loads(text))
    cluster = {"name": "east", "driver": "existing", "context": "real", "stacks": ["p", "q"]}
    spec = {
        "runtime": {"provider": "embedded"},
        "network": {"crossCluster": True},
        "secrets": [{"name": "token", "bytes": 16, "encoding": "hex"}],
        "clusters": [cluster | {"properties": PROPERTIES}],
        "stacks": stacks,
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "LAB"}}
    return found | {"forge.yaml": json.dumps(head | {"spec": spec}, indent=1)}
