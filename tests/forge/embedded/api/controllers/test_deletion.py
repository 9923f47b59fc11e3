"""Cascading deletion: finalizers, owner references, namespaces and CRDs."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.api.handlers.messages import StreamingResponse
from tests.forge.embedded.in_process_api import MAPS, InProcessApi
from tests.forge.kit.embedded_cluster import config_map, definition

PODS = "/api/v1/namespaces/default/pods"
HOLD = ["lab.test/hold"]
OBJECT = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[InProcessApi]:
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def owned(name: str, owner: dict[str, Any], *, blocks: bool = False) -> dict[str, Any]:
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": owner["metadata"]["name"]}
    reference |= {"uid": owner["metadata"]["uid"], "blockOwnerDeletion": blocks}
    made = config_map(name)
    made["metadata"]["ownerReferences"] = [reference]
    return made


def test_a_finalizer_blocks_deletion_until_removed(machine: InProcessApi) -> None:
    held = config_map("held") | {"metadata": {"name": "held", "finalizers": HOLD}}
    machine.made(MAPS, held)
    assert machine.call("DELETE", f"{MAPS}/held")[1]["metadata"]["deletionTimestamp"]
    assert machine.call("POST", MAPS, config_map("held"))[0] == 409
    machine.call("PATCH", f"{MAPS}/held", {"metadata": {"finalizers": None}})
    assert not machine.there(f"{MAPS}/held")


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param(0, None, 0, id="a plain delete does not undo a forced one"),
        pytest.param(0, 10, 0, id="a grace period does not undo a forced delete"),
        pytest.param(10, None, 10, id="a plain delete keeps a running grace period"),
        pytest.param(10, 20, 10, id="a longer grace period is ignored"),
        pytest.param(None, 10, 10, id="a shorter grace period applies"),
        pytest.param(None, 0, 0, id="a forced delete ends the grace period"),
    ],
)
def test_a_second_delete_can_only_shorten_the_grace_period(
    machine: InProcessApi, first: int | None, second: int | None, expected: int
) -> None:
    spec = {"nodeName": "lab", "containers": [{"name": "web", "image": "web"}]}
    machine.made(PODS, {"metadata": {"name": "held", "finalizers": HOLD}, "spec": spec})
    machine.call("DELETE", f"{PODS}/held", {"gracePeriodSeconds": first})
    _, pod = machine.call("DELETE", f"{PODS}/held", {"gracePeriodSeconds": second})
    assert pod["metadata"]["deletionGracePeriodSeconds"] == expected


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        pytest.param("Background", [], id="background takes dependents after the owner"),
        pytest.param("Foreground", [], id="foreground takes dependents before the owner"),
        pytest.param("Orphan", ["child"], id="orphan leaves dependents"),
    ],
)
def test_dependents_follow_the_policy(machine: InProcessApi, policy: str, expected: list[str]) -> None:
    owner = machine.made(MAPS, config_map("owner"))
    machine.made(MAPS, owned("child", owner, blocks=True))
    machine.call("DELETE", f"{MAPS}/owner", {"propagationPolicy": policy})
    machine.settle()
    left = machine.objects()[0]
    assert [name for name in left if name in ("owner", "child")] == expected
    assert not any(o["metadata"].get("ownerReferences") for o in left.values())


def test_foreground_deletion_waits_for_blocking_dependents(machine: InProcessApi) -> None:
    owner = machine.made(MAPS, config_map("owner"))
    child = owned("child", owner, blocks=True)
    child["metadata"]["finalizers"] = HOLD
    machine.made(MAPS, child)
    machine.call("DELETE", f"{MAPS}/owner", {"propagationPolicy": "Foreground"})
    machine.settle()
    assert machine.there(f"{MAPS}/owner")
    machine.call("PATCH", f"{MAPS}/child", {"metadata": {"finalizers": None}})
    machine.settle()
    assert not machine.there(f"{MAPS}/owner")


@pytest.mark.parametrize("blocks", [True, False], ids=["a blocking dependent", "one that does not block"])
def test_foreground_deletion_spares_a_dependent_until_its_last_owner(
    machine: InProcessApi, blocks: bool
) -> None:
    child = owned("child", machine.made(MAPS, config_map("a")), blocks=blocks)
    to_b = owned("child", machine.made(MAPS, config_map("b")), blocks=blocks)["metadata"]["ownerReferences"]
    child["metadata"]["ownerReferences"] += to_b
    machine.made(MAPS, child)
    machine.call("DELETE", f"{MAPS}/a", {"propagationPolicy": "Foreground"})
    machine.settle()
    assert not machine.there(f"{MAPS}/a")
    assert machine.objects()[0]["child"]["metadata"]["ownerReferences"] == to_b
    machine.call("DELETE", f"{MAPS}/b", {"propagationPolicy": "Foreground"})
    machine.settle()
    assert not machine.there(f"{MAPS}/b")
    assert not machine.there(f"{MAPS}/child")


def test_an_owner_reference_must_match_the_uid(machine: InProcessApi) -> None:
    owner = machine.made(MAPS, config_map("owner"))
    owner["metadata"]["uid"] = "00000000-0000-4000-8000-000000000000"
    machine.made(MAPS, owned("child", owner))
    machine.settle()
    assert machine.there(f"{MAPS}/child")
    machine.pass_time(10)
    machine.settle()
    assert not machine.there(f"{MAPS}/child")


def test_a_namespace_is_deleted_after_its_contents(machine: InProcessApi) -> None:
    machine.made("/api/v1/namespaces", {"metadata": {"name": "team"}})
    machine.settle()
    assert machine.there("/api/v1/namespaces/team/serviceaccounts/default")
    path = "/api/v1/namespaces/team/configmaps"
    machine.made(path, {"metadata": {"name": "held", "finalizers": HOLD}})
    assert machine.call("DELETE", "/api/v1/namespaces/team")[1]["status"]["phase"] == "Terminating"
    machine.settle()
    assert machine.call("POST", path, config_map("late"))[0] == 403
    conditions = machine.call("GET", "/api/v1/namespaces/team")[1]["status"]["conditions"]
    held = next(c for c in conditions if c["type"] == "NamespaceFinalizersRemaining")
    assert (held["status"], held["message"].split(": ")[1]) == (
        "True",
        "lab.test/hold in 1 resource instances",
    )
    machine.call("PATCH", f"{path}/held", {"metadata": {"finalizers": None}})
    machine.settle()
    assert not machine.there("/api/v1/namespaces/team")


def test_a_crd_is_served_once_established_and_deleted_with_its_objects(
    machine: InProcessApi,
) -> None:
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    machine.made(definitions, definition("things", "Thing", OBJECT))
    things = "/apis/lab.test/v1/namespaces/default/things"
    assert machine.ask("GET", things).code == 404  # type: ignore[union-attr]
    machine.settle()
    machine.made(things, {"apiVersion": "lab.test/v1", "kind": "Thing", "metadata": {"name": "t"}})
    machine.restart()
    machine.settle()
    assert machine.there(f"{things}/t")
    machine.call("DELETE", f"{definitions}/things.lab.test")
    machine.settle()
    assert not machine.there(f"{definitions}/things.lab.test")
    machine.made(definitions, definition("things", "Thing", OBJECT))
    machine.settle()
    assert machine.call("GET", things)[1]["items"] == []


def test_crd_names_must_not_conflict(machine: InProcessApi) -> None:
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    machine.made(definitions, definition("things", "Thing", OBJECT))
    machine.made(definitions, definition("items", "Thing", OBJECT))
    machine.settle()
    said = {}
    for name in ("items", "things"):
        document = machine.call("GET", f"{definitions}/{name}.lab.test")[1]
        said[name] = {c["type"]: (c["status"], c["reason"]) for c in document["status"]["conditions"]}
    # CRDs created in the same second are ordered by name.
    assert said == {
        "items": {
            "NamesAccepted": ("True", "NoConflicts"),
            "Established": ("True", "InitialNamesAccepted"),
        },
        "things": {"NamesAccepted": ("False", "ListKindConflict"), "Established": ("False", "NotAccepted")},
    }


def test_events_expire_after_an_hour(machine: InProcessApi) -> None:
    path = "/api/v1/namespaces/default/events"
    machine.made(path, {"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}})
    machine.pass_time(3599)
    machine.settle()
    assert machine.there(f"{path}/e")
    machine.pass_time(2)
    machine.settle()
    assert not machine.there(f"{path}/e")


def test_watches_of_custom_objects_resume_after_a_restart(machine: InProcessApi) -> None:
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    machine.made(definitions, definition("things", "Thing", OBJECT))
    machine.settle()
    things = "/apis/lab.test/v1/namespaces/default/things"
    start = machine.call("GET", things)[1]["metadata"]["resourceVersion"]
    machine.made(things, {"apiVersion": "lab.test/v1", "kind": "Thing", "metadata": {"name": "t"}})
    machine.restart()
    machine.settle()
    stream = machine.ask("GET", things, query={"watch": "true", "resourceVersion": start})
    assert isinstance(stream, StreamingResponse)
    assert not stream.watcher.closed


@pytest.mark.parametrize(
    "path",
    [
        pytest.param("/api/v1/namespaces/default/services/kubernetes", id="the API's own Service"),
        pytest.param(
            "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes", id="where it leads"
        ),
        pytest.param("/api/v1/namespaces/kube-node-lease", id="the namespace of nodes' leases"),
        pytest.param("/api/v1/namespaces/default/serviceaccounts/default", id="the account of a namespace"),
    ],
)
def test_deleted_bootstrap_objects_are_recreated(machine: InProcessApi, path: str) -> None:
    machine.settle()
    before = machine.call("GET", path)[1]["metadata"]["uid"]
    assert machine.call("DELETE", path)[0] == 200
    machine.settle()
    assert machine.call("GET", path)[1]["metadata"]["uid"] != before


TEAM = "/api/v1/namespaces/team"


def team(*finalizers: str) -> dict[str, Any]:
    return {"metadata": {"name": "team"}, "spec": {"finalizers": list(finalizers)}}


def test_only_finalize_changes_a_namespaces_finalizers(machine: InProcessApi) -> None:
    machine.made("/api/v1/namespaces", team())
    assert machine.call("PUT", TEAM, team(*HOLD))[1]["spec"] == {"finalizers": ["kubernetes"]}
    _, after = machine.call("PUT", f"{TEAM}/finalize", team(*HOLD) | {"status": {"phase": "Terminating"}})
    assert (after["spec"], after["status"]) == ({"finalizers": HOLD}, {"phase": "Active"})


def test_a_namespace_stays_until_its_last_finalizer_is_removed(machine: InProcessApi) -> None:
    machine.made("/api/v1/namespaces", team())
    machine.call("PUT", f"{TEAM}/finalize", team("kubernetes", *HOLD))
    machine.call("DELETE", TEAM)
    machine.settle()
    assert machine.call("GET", TEAM)[1].get("spec") == {"finalizers": HOLD}
    assert machine.call("PUT", f"{TEAM}/finalize", team())[0] == 200
    assert not machine.there(TEAM)
