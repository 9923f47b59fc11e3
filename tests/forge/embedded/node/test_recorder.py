"""Repeated Events are counted, and none are recorded in a terminating namespace."""

from forge.embedded.api import kinds
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.controllers import bootstrap
from forge.embedded.api.local import LocalClient
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.storage.store import ObjectStore
from forge.embedded.node.recorder import EventRecorder

ABOUT: Json = {
    "kind": "Pod",
    "apiVersion": "v1",
    "metadata": {"name": "p", "namespace": "default", "uid": "u", "resourceVersion": "7"},
}


def cluster() -> Cluster:
    kinds.load()
    made = Cluster(ObjectStore())
    bootstrap.ensure(made)
    return made


def test_repeated_events_are_counted() -> None:
    here = cluster()
    recorder = EventRecorder(here, "kubelet", "lab")
    for _ in range(3):
        recorder.warn(ABOUT, "BackOff", "again", path="spec.containers{c}")
    recorder.note(ABOUT, "Started", "once")
    found = {r.object["reason"]: r.object for r in here.store.records("events")}
    assert {reason: event["count"] for reason, event in found.items()} == {"BackOff": 3, "Started": 1}
    assert found["BackOff"]["type"] == "Warning"
    assert found["BackOff"]["involvedObject"]["fieldPath"] == "spec.containers{c}"
    assert found["BackOff"]["source"] == {"component": "kubelet", "host": "lab"}


def test_a_terminating_namespace_gets_no_events() -> None:
    here = cluster()
    client = LocalClient(here, "test")
    namespaces = client.resource("namespaces")
    document = {
        "kind": "Namespace",
        "apiVersion": "v1",
        "metadata": {"name": "leaving", "finalizers": ["lab/keep"]},
    }
    client.create(namespaces, document)
    client.delete(namespaces, "leaving")
    about = {**ABOUT, "metadata": {**ABOUT["metadata"], "namespace": "leaving"}}
    EventRecorder(here, "kubelet").note(about, "Killing", "too late")
    assert not here.store.records("events")
