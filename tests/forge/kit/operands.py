"""Manifests of Jobs, and of a custom resource and what it owns."""

from tests.kind.image import TOOLBOX

_SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "databases.example.test"},
    "spec": {
        "group": "example.test",
        "scope": "Namespaced",
        "names": {"kind": "Database", "plural": "databases"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": _SCHEMA}],
    },
}


def listed(*objects):
    return {"apiVersion": "v1", "kind": "List", "items": objects}


def database(name):
    return {"apiVersion": "example.test/v1", "kind": "Database", "metadata": {"name": name}}


def owned(document, name, uid):
    owner = {"apiVersion": "example.test/v1", "kind": "Database", "name": name, "uid": uid}
    return document | {"metadata": document["metadata"] | {"ownerReferences": [owner]}}


def job(name, script, restart="Never", **spec):
    container = {"name": "main", "image": TOOLBOX, "command": ["sh", "-c", script]}
    spec["template"] = {"spec": {"restartPolicy": restart, "containers": [container]}}
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec}
