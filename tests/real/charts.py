"""Render the Helm charts."""

import json
import subprocess

import yaml

from tests.kind import fetch
from tests.kit.guides import ROOT


def rendered(chart, values, release="one", namespace="other"):
    """The objects of `grid/deploy` or `edge/deploy`, by (kind, name)."""
    argv = [fetch.kubernetes() / "helm", "template", release, ROOT / chart / "deploy", "-n", namespace, "-f-"]
    done = subprocess.run(argv, input=json.dumps(values), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr)
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.load_all(done.stdout, yaml.CSafeLoader) if o}


def of_kind(objects, kind):
    (found,) = (each for key, each in objects.items() if key[0] == kind)
    return found


def pod_environment(objects, address):
    """The container's variables, as a kubelet expands them in a pod with this address."""
    (container,) = of_kind(objects, "Deployment")["spec"]["template"]["spec"]["containers"]
    found = dict(of_kind(objects, "ConfigMap")["data"]) if "envFrom" in container else {}
    fields = {"status.podIP": address, "metadata.name": "pod", "metadata.namespace": "other"}
    for each in container["env"]:
        value = each["value"] if "value" in each else fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
        found[each["name"]] = value.replace("$(POD_IP)", found.get("POD_IP", ""))
    return found
