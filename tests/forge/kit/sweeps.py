"""Run `fault sweep`, and get its reference: the same fault alone on a newly started lab."""

import json
import secrets
import time
from contextlib import contextmanager

import httpx

from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left

HEAD = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "swept"}}


@contextmanager
def embedded_lab(folder, spec, files):
    # Labs of one name try the same automatic ports, and so race for them when they start together.
    config = HEAD | {"metadata": {"name": f"swept-{secrets.token_hex(3)}"}, "spec": spec}
    write_files(folder, {"forge.yaml": json.dumps(config), **files})
    forge = ForkedForge(folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(folder / "xdg")}, 1200)
    try:
        yield forge
    finally:
        forge("down", "-v")
    assert processes_left(folder) == {}


def service(name, image, port, *args, **fields):
    """An embedded service with a health check and a published port. It mounts ./app at /app."""
    return {
        "name": name,
        "image": image,
        "network": "environment",
        "args": list(args),
        "ports": [f"127.0.0.1::{port}"],
        "healthCheck": {"type": "tcp", "port": port, "interval": "200ms", "retries": 200},
        **fields,
        "volumes": ["./app:/app:ro", *fields.get("volumes", ())],
    }


def replicated(name, image, args, *, kind="Deployment", replicas=3, node_port=None):
    """Return the manifests of a workload that serves on port 8000, and of its Service."""
    probe = {"httpGet": {"port": 8000}, "periodSeconds": 1, "failureThreshold": 2}
    container = {"name": name, "image": image, "args": args, "readinessProbe": probe}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    exposed = {"selector": {"app": name}, "ports": [{"port": 8000}]}
    if node_port:
        exposed |= {"type": "NodePort", "ports": [{"port": 8000, "nodePort": node_port}]}
    workload = {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    entrance = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": exposed}
    return f"{json.dumps(workload)}\n---\n{json.dumps(entrance)}\n"


def sweep_rows(forge, *arguments):
    """Return the sweep's rows by name, and how it ended."""
    done = forge("fault", "sweep", "--report=report", *arguments, check=None)
    assert done.returncode in (0, 6), done.stdout + done.stderr
    print(done.stdout)  # noqa: T201 - shown with -s and on failure
    assert (forge.folder / "report/sweep.json").exists(), done.stderr
    report = json.loads((forge.folder / "report/sweep.json").read_text())
    sent = (forge.folder / "report/history-1.json").read_text().count('"invoke"')
    assert sum(part["requests"] for part in (*report["faults"], *report["intervals"])) == sent
    return {row["name"]: row for row in report["faults"]}, done


def outcome_by_hand(forge, row_name, entrance, *, warm_up_s, hold_s, timeout_s=2.0):
    """Start the lab, inject one fault with its command, and name what one patient client sees."""
    fault, _, target = row_name.partition(":")
    forge("down", "-v")
    forge("up")
    url = f"http://{forge('service', 'port', entrance).stdout.split()[0]}/"

    def is_answered():
        time.sleep(0.05)
        try:
            return httpx.get(url, timeout=timeout_s, trust_env=False).is_success
        except httpx.HTTPError:
            return False

    def answers(seconds):
        deadline = time.monotonic() + seconds
        found = []
        while time.monotonic() < deadline:
            found.append(is_answered())
        return found

    time.sleep(warm_up_s)
    assert all(answers(1))
    forge("fault", fault, target)
    during = answers(hold_s)
    is_back = all(is_answered() for _ in range(8))
    forge("fault", "restore", "--all")
    deadline = time.monotonic() + 30
    while not all(is_answered() for _ in range(8)):
        if time.monotonic() > deadline:
            return "broken"
    if not is_back:
        return "down"
    return "unaffected" if all(during) else "recovered"
