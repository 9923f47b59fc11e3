"""Test authentication and NetworkPolicies by connecting to pod IPs from two temporary pods.

Both run in provider-east. A temporary NetworkPolicy lets the first, the insider, through to the model server,
and it tests authentication. It also listens on two ports, of which a second policy allows one. The other pod,
the outsider, has no privileges: those two ports tell it whether policies are enforced, and then it tries the
gateway and the model server.
"""

import inspect
import json

from e2e.lab.grid_lab import EAST, GATEWAY_PORT
from e2e.lab.kube import CORE, POLICIES, ClusterClient, Object
from e2e.runner.scenario import CheckFailed, CheckPending, Evidence, ScenarioContext, eventually
from e2e.steps.isolation import probe, rules

LABEL = "e2e.praxis.dev/probe"
_MODEL_PORT, _ALLOWED_PORT, _DENIED_PORT = 8000, 18080, 18081
_SECRETS_DIR = "/etc/probe"
_WAIT_S = 120.0


def run_probes(run: ScenarioContext) -> None:
    """Run two temporary pods that try to reach provider-east's gateway and model server directly.

    One pod tests authentication and the other NetworkPolicies. Their results are stored as `probes` in the
    run's memory for later checks, and the pods are then deleted.
    """
    kube = run.lab.kube(EAST)
    model_pod = _running_pod(kube, "app=sim-a")
    image = model_pod["spec"]["containers"][0]["image"]
    model = _target(model_pod, _MODEL_PORT)
    gateway = _target(_running_pod(kube, "app=provider-gateway"), GATEWAY_PORT)
    run.memory["probes"] = {}
    _clean_up(kube)  # after a run that was killed
    try:
        kube.create(f"{CORE}/secrets", _secret(run))
        kube.create(POLICIES, _allow(run, "insider", {"app": "sim-a"}, _MODEL_PORT))
        kube.create(POLICIES, _allow(run, "outsider", {LABEL: "insider"}, _ALLOWED_PORT))
        insider = _run_pod(run, _pod(run, "insider", image, _insider_plan(model, gateway)))
        # A policy that selects the model server isolates it, which would hide a missing policy of the lab.
        kube.delete(f"{POLICIES}/{_metadata(run, 'insider')['name']}")
        _run_pod(run, _pod(run, "outsider", image, _outsider_plan(model, gateway, insider)))
    finally:
        _clean_up(kube)


def client_key_rejected(run: ScenarioContext) -> Evidence:
    return rules.judge_client_key(run.recall("probes"))


def credentials_required(run: ScenarioContext) -> Evidence:
    return rules.judge_credentials(run.recall("probes"))


def model_isolated(run: ScenarioContext) -> Evidence:
    return rules.judge_policies(run.recall("probes"))


def _insider_plan(model: Object, gateway: Object) -> Object:
    model = {**model, "path": "/v1/models"}
    gateway = {**gateway, "path": "/v1/models", "tls": f"{EAST}.grid.internal"}
    probes = {
        "model with the provider token": {**model, "token": "provider-token"},
        "model with the client key": {**model, "token": "demo-api-key"},
        "model without a token": model,
        "gateway with an untrusted certificate": {**gateway, "certificate": True},
        "gateway without a certificate": gateway,
    }
    return {"listen": [_ALLOWED_PORT, _DENIED_PORT], "probes": probes}


def _outsider_plan(model: Object, gateway: Object, insider: Object) -> Object:
    probes = {
        "allowed port": _target(insider, _ALLOWED_PORT),
        "gateway": gateway,
        "denied port": {**_target(insider, _DENIED_PORT), "denied": True},
        "model": {**model, "denied": True},
    }
    return {"listen": [], "probes": probes}


def _target(pod: Object, port: int) -> Object:
    return {"address": pod["status"]["podIP"], "port": port}


def _running_pod(kube: ClusterClient, selector: str) -> Object:
    for pod in kube.pods(selector):
        if pod["status"].get("phase") == "Running" and not pod["metadata"].get("deletionTimestamp"):
            return pod
    raise CheckFailed(f"no pod with {selector} is running in {kube.cluster}")


def _run_pod(run: ScenarioContext, manifest: Object) -> Object:
    """Create a probe pod, add its results to the run's memory, and return the Pod with its address."""
    kube, name = run.lab.kube(EAST), manifest["metadata"]["name"]
    pod = kube.create(f"{CORE}/pods", manifest)

    def read_results(_: ScenarioContext) -> Evidence:
        pod.update(kube.get(f"{CORE}/pods/{name}") or {})
        status, last_line = pod["status"], "".join(kube.log(name)[-1:])
        if status.get("phase") == "Failed":
            raise CheckFailed(f"probe pod {name} failed: {last_line}")
        if not status.get("podIP") or not last_line.endswith("}"):
            raise CheckPending(f"probe pod {name} is {status.get('phase')} and has printed no results")
        return Evidence("the probe pod reported", name, json.loads(last_line))

    run.memory["probes"].update(eventually(read_results, _WAIT_S)(run).facts)
    return pod


def _clean_up(kube: ClusterClient) -> None:
    for path in (f"{CORE}/secrets", POLICIES, f"{CORE}/pods"):
        for item in kube.items(path, LABEL):
            kube.delete(f"{path}/{item['metadata']['name']}", grace_s=0)


def _metadata(run: ScenarioContext, role: str) -> Object:
    return {"name": f"grid-e2e-{role}-{run.id}", "labels": {LABEL: role}}


def _secret(run: ScenarioContext) -> Object:
    files = {name: run.lab.certificate("stranger") / name for name in ("ca.crt", "tls.crt", "tls.key")}
    files |= {name: run.lab.state / "secrets" / name / "value" for name in ("demo-api-key", "provider-token")}
    data = {name: path.read_text(encoding="utf-8") for name, path in files.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": _metadata(run, "secrets"), "stringData": data}


def _allow(run: ScenarioContext, role: str, target: Object, port: int) -> Object:
    rule = {"from": [{"podSelector": {"matchLabels": {LABEL: role}}}], "ports": [{"port": port}]}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": _metadata(run, role),
        "spec": {"podSelector": {"matchLabels": target}, "policyTypes": ["Ingress"], "ingress": [rule]},
    }


def _pod(run: ScenarioContext, role: str, image: str, plan: Object) -> Object:
    container = {
        "name": "probe",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "-c", inspect.getsource(probe), json.dumps(plan)],
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "PROBE_SECRETS", "value": _SECRETS_DIR},
        ],
        "volumeMounts": [{"name": "secrets", "mountPath": _SECRETS_DIR, "readOnly": True}],
    }
    spec = {
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 1,
        "containers": [container],
        "volumes": [{"name": "secrets", "secret": {"secretName": _metadata(run, "secrets")["name"]}}],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": _metadata(run, role), "spec": spec}
