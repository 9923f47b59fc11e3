"""A lab that combines Forge's features, the edits that a user makes to it, and what may delete its data."""

import json
import os
import re

IMAGE = "praxis.test/nested-volume:dev"
"""On an engine it declares /data/inner as a volume, below the mount of the named one."""
REGISTRY = b"""#!/bin/sh
exec python3 -c "import os; os.makedirs('/tmp/v2', exist_ok=True); os.chdir('/tmp')
import signal; signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
import http.server as s; s.HTTPServer(('', 5000), s.SimpleHTTPRequestHandler).serve_forever()"
"""
"""The image's `registry` program, which only passes the health check. As PID 1 it must handle SIGTERM."""
PASSWORD = "Maple4Lantern"
START = {
    "prefix": "one",
    "subnet": False,
    "cluster": True,
    "db": True,
    "log": "info",
    "volume": "keep",
    "bytes": 16,
    "namespace": True,
    "crd": True,
    "guarded": True,
    "generated": True,
    "seed": "a",
    "target": "out/rendered",
    "included": True,
    "forward": True,
    "registry": False,
    "typo": False,
}
EDITS = (
    ("prefix", ("one", "two")),
    ("subnet", (False, True)),
    ("cluster", (True, False)),
    ("db", (True, False)),
    ("log", ("info", "debug")),
    ("volume", ("keep", "plain", "disposable", None)),
    ("bytes", (16, 24)),
    ("namespace", (True, False)),
    ("crd", (True, False)),
    ("guarded", (True, False)),
    ("generated", (True, False)),
    ("seed", ("a", "b", None)),
    ("target", ("out/rendered", "notes.txt", None)),
    ("included", (True, False)),
    ("forward", (True, False)),
    ("registry", (True, False)),
    ("typo", (True, False)),
)
PREVIEWS = {
    ("up",): ("plan",),
    ("up", "--delete-data"): ("plan",),
    ("up", "--replace", "service/db"): ("plan", "--replace", "service/db"),
    ("down",): ("down", "--dry-run"),
    ("down", "-v"): ("down", "-v", "--dry-run"),
    ("cluster", "delete", "east"): ("cluster", "delete", "east", "--dry-run"),
    ("gc",): ("gc", "--dry-run"),
}
"""The commands that may lose data, each with its preview. All others may lose none."""
APPLYING = (
    ("start",),
    ("service", "restart", "db"),
    ("service", "start", "db"),
    ("stack", "apply", "east"),
    ("cluster", "create", "east"),
    ("fault", "restore", "--all"),
)
HALTING = (
    ("stop",),
    ("service", "stop", "db"),
    ("fault", "kill", "db"),
    ("fault", "pause", "db"),
    ("fault", "stop", "east"),
    ("fault", "stop", "east/deployment/web"),
)
READING = (("status",), ("config", "show", "--resolved"), ("plan", "--diff"), ("ls",), ("service", "list"))

_CLUSTER = r"^cluster/east: .*all data"
ANNOUNCEMENTS = {
    "volume": r"^volume/rows: ",
    "layer": r"^service/db: ",
    "secret": r"^secret/token: ",
    "cluster": _CLUSTER,
    "namespace": rf"{_CLUSTER}|Namespace shop",
    "resource": rf"{_CLUSTER}|CustomResourceDefinition widgets",
    "generated": r"file generated\.key",
    "seeded": r"undo command",
    "notes": r"file notes\.txt",
    "foreign": r"(?!)",
}
"""For each place with marked data: what a preview must say before that data may go."""


NEED_NO_FLAG = {"layer", "seeded"}
"""The places whose data a plain `up` may delete."""


def announced(preview):
    """Return the places whose loss the JSON of a plan names."""
    changes = (preview.get("plan") or preview).get("changes", ())
    lines = [f"{c['kind']}/{c['name']}: {c['dataLoss']}" for c in changes if c["dataLoss"]]
    return {
        place for place, pattern in ANNOUNCEMENTS.items() if any(re.search(pattern, line) for line in lines)
    }


_LISTEN = """
import os, socket
server = socket.create_server((os.environ["POD_IP"], 8080))
while True: server.accept()[0].sendall(b"hello")
"""
_KEEP = {"keep": True, "plain": None, "disposable": False}
_CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.lab.test"},
    "spec": {
        "group": "lab.test",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}


def _own_subnet():
    """Parallel workers have engines of their own, but share the host's routes."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    return f"10.248.{4 * worker}.0/22"


def _sh(script):
    return ["sh", "-c", script]


def _steps(config):
    steps = []
    if config["namespace"]:
        steps.append({"type": "manifest", "path": "shop.json"})
    if config["crd"]:
        steps.append({"type": "manifest", "path": "crd.json"})
    if config["guarded"]:
        guard = {"unless": ["test", "-s", "signing.key"], "writes": ["signing.key"]}
        steps.append({"type": "exec", "command": _sh("echo generated >signing.key"), **guard})
    if config["generated"]:
        guard = {"unless": ["test", "-s", "generated.key"], "writes": ["generated.key"]}
        steps.append({"type": "exec", "command": _sh("echo generated >generated.key"), **guard})
    if config["seed"]:
        command = _sh(f"mkdir -p seeded; : {config['seed']}")
        steps.append({"type": "exec", "command": command, "undo": ["rm", "-rf", "seeded"]})
    if config["target"]:
        steps.append({"type": "template-file", "source": "template", "target": config["target"]})
    values = {"env": {"PASSWORD": "${env:DB_PASSWORD}"}, "secrets": {"TOKEN": "token"}}
    steps.append(
        {"type": "exec", "command": _sh('echo "db://$PASSWORD@db/$TOKEN"'), "capture": "url", **values}
    )
    steps.append({"type": "deployment", "name": "web", "image": IMAGE, "args": ["python3", "-ISc", _LISTEN]})
    return steps


def files(config, name, *, existing):
    """Return the lab's files by path. With *existing*, its cluster is one that another lab runs."""
    script = f'trap "exit 0" TERM; sleep 600 & wait # {name}-server'
    db = {
        "name": "db",
        "image": IMAGE,
        "args": _sh(script),
        "network": "environment",
        "env": {"LOG": config["log"], "PASSWORD": "${env:DB_PASSWORD}", "DATA": "/data"},
        "secrets": {"TOKEN": "token"},
        "volumes": ["rows:/data"] if config["volume"] else [],
        "healthCheck": {"type": "exec", "command": _sh("exit 0"), "timeout": "60s"},
    }
    cluster = {"name": "east", "stacks": ["base"]}
    if existing:
        cluster |= {"driver": "existing", "kubeconfig": "kubeconfig"}
    part = {
        "services": [db] if config["db"] else [],
        "volumes": [{"name": "rows", "keep": _KEEP[config["volume"]]}] if config["volume"] else [],
        "stacks": {"base": {"steps": _steps(config)}},
    }
    spec = {
        "runtime": {"clusterPrefix": config["prefix"]},
        "network": {"subnet": _own_subnet()} if config["subnet"] else {},
        "inputs": [{"name": "DB_PASSWORD", "secret": True}],
        "images": [{"name": IMAGE, "process": [], "pull": "never", "load": []}],
        "secrets": [{"name": "token", "bytes": config["bytes"], "encoding": "hex"}],
        "clusters": [cluster] if config["cluster"] else [],
    }
    if config["forward"] and config["cluster"]:
        part["stacks"]["base"]["steps"].append({"type": "service", "name": "web", "port": 8080})
        spec["forwards"] = [{"name": "web", "cluster": "east", "service": "web"}]
    if config["registry"]:
        spec["registry"] = {"image": IMAGE, "local": True}
    if config["typo"]:
        spec["servcies"] = []
    main = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": name}}
    main |= {"include": ["part.yaml"], "spec": spec} if config["included"] else {"spec": spec | part}
    documents = {
        "forge.yaml": main,
        "part.yaml": {"spec": part},
        "shop.json": {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}},
        "crd.json": _CRD,
        "template": "{{ cluster.name }}",
    }
    return {path: json.dumps(document, indent=1) for path, document in documents.items()}
