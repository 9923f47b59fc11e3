"""Inject and restore workload faults, preserving concurrent changes."""

import threading
from contextlib import nullcontext
from dataclasses import replace

import pytest

from forge.app.faults import workloads as faults
from forge.errors import Interrupted, OperationFailed, Unhealthy
from forge.plan.faults.records import FaultMode
from forge.plan.objects import Object
from forge.plan.resources import Driver
from forge.stack.pods.workload_fields import pod_selector
from tests.forge.app.fake_deployment import SIM, Place


@pytest.fixture
def place() -> Place:
    return Place()


@pytest.mark.parametrize("how", [FaultMode.STOP, FaultMode.KILL])
def test_a_workload_is_stopped_and_restored_unchanged(place: Place, how: FaultMode) -> None:
    fault = place.fault(how)
    place.inject(fault)
    assert (place.thing["spec"]["replicas"], place.pods()) == (0, [])
    assert place.restore(fault) == place.thing["metadata"]["generation"]
    assert (place.thing["spec"]["replicas"], place.pods()) == (2, ["sim-0", "sim-1"])


@pytest.mark.parametrize("how", [FaultMode.STOP, FaultMode.KILL])
@pytest.mark.parametrize("driver", list(Driver))
def test_one_pod_is_replaced_and_the_workload_is_not_scaled(how: FaultMode, driver: Driver) -> None:
    place = Place(driver=driver)

    def uids() -> list[str]:
        return [place.cluster.objects["v1", "Pod", "shop", name]["metadata"]["uid"] for name in place.pods()]

    before, generation = uids(), place.thing["metadata"]["generation"]
    fault = replace(place.fault(how), pod="sim-1")
    place.inject(fault)
    place.restore(fault)
    assert [old == new for old, new in zip(before, uids(), strict=True)] == [True, False]
    assert place.thing["metadata"]["generation"] == generation


def test_kill_annotates_pods_before_scaling_down(place: Place) -> None:
    marks: list[list[str | None]] = []

    def before(name: str) -> None:
        if name == "patch Deployment shop/sim":
            pods = [o for (_, kind, _, _), o in place.cluster.objects.items() if kind == "Pod"]
            marks.append([p["metadata"].get("annotations", {}).get(faults.KILL_ANNOTATION) for p in pods])

    place.cluster.before = before
    place.inject(place.fault(FaultMode.KILL))
    assert marks == [["true", "true"]]


def test_kind_pods_are_frozen_before_deletion_and_killed_after(place: Place) -> None:
    seen = []
    place.fleet.before = lambda call: seen.append((call, place.pods()))
    place.inject(place.fault(FaultMode.KILL))
    assert seen == [("pause_pods east", ["sim-0", "sim-1"]), ("kill_pods east", [])]


def test_running_pods_stay_frozen_until_their_kubelet_stops_each(place: Place) -> None:
    pods = [place.cluster.objects["v1", "Pod", "shop", name] for name in place.pods()]
    for pod in pods:
        pod["status"] = {"containerStatuses": [{"state": {"running": {}}}]}
    unsent = [
        (pods[0], "Stopping container sim"),
        (pods[1], "Container sim failed liveness probe, will be restarted"),
        (pods[1], "Stopping container sim"),
    ]

    class SlowKubelet(threading.Event):
        """Sends one event each time that Forge waits."""

        def wait(self, timeout=None):
            pod, message = unsent.pop(0)
            metadata = {"name": f"e{len(unsent)}", "namespace": "shop"}
            event = {"reason": "Killing", "message": message, "involvedObject": pod["metadata"]}
            place.cluster.put({"apiVersion": "v1", "kind": "Event", "metadata": metadata, **event})
            return False

    place.cancel, seen = SlowKubelet(), []
    place.fleet.before = lambda call: seen.append((call, len(unsent)))
    place.inject(place.fault(FaultMode.KILL))
    assert seen == [("pause_pods east", 3), ("kill_pods east", 0)]


def test_pods_do_not_stay_frozen_when_the_api_fails(place: Place) -> None:
    place.fleet.before = lambda _: setattr(place.cluster, "down", True)
    with pytest.raises(OperationFailed):
        place.inject(place.fault(FaultMode.KILL))
    assert place.fleet.calls == ["pause_pods east", "kill_pods east"]


def test_restore_replaces_pods_of_an_interrupted_kill(place: Place) -> None:
    fault, pod = place.fault(FaultMode.KILL), ("v1", "Pod", "shop", "sim-0")
    uid = place.cluster.objects[pod]["metadata"]["uid"]
    place.fleet.fail["pause_pods east"] = [OperationFailed("FG0788", "cannot pause")]
    with pytest.raises(OperationFailed):
        place.inject(fault)
    place.restore(fault)
    assert place.cluster.objects[pod]["metadata"]["uid"] != uid


def test_embedded_kill_waits_for_the_kubelet_to_remove_the_pods(place: Place) -> None:
    place.driver, place.frozen = Driver.EMBEDDED, True
    place.cancel.set()
    with pytest.raises(Interrupted):
        place.inject(place.fault(FaultMode.KILL))
    assert place.pods() == ["sim-0", "sim-1"]


def test_kill_in_an_existing_cluster_warns_about_sigterm(place: Place) -> None:
    place.driver = Driver.EXISTING
    place.inject(place.fault(FaultMode.KILL))
    assert "SIGTERM first" in place.said[0]
    assert (place.pods(), place.fleet.calls) == ([], [])


def test_injection_is_idempotent(place: Place) -> None:
    fault = place.fault()
    place.inject(fault)
    generation = place.thing["metadata"]["generation"]
    place.inject(fault)
    assert place.thing["metadata"]["generation"] == generation


def test_restore_skips_a_workload_that_was_never_stopped(place: Place) -> None:
    """Simulates a kill after the fault was recorded but before it was injected."""
    assert place.restore(place.fault()) is None
    assert place.said == ["the workload is already scaled up"]


def test_restore_skips_an_externally_scaled_workload(place: Place) -> None:
    fault = place.fault()
    place.inject(fault)
    place.kube("east").patch(*SIM, {"spec": {"replicas": 1}})
    assert place.restore(fault) is None
    assert place.thing["spec"]["replicas"] == 1


def test_an_externally_changed_workload_is_restored_without_returning_a_generation(place: Place) -> None:
    fault = place.fault()
    place.inject(fault)
    place.kube("east").patch(*SIM, {"spec": {"paused": True}})
    assert place.restore(fault) is None
    assert place.thing["spec"]["replicas"] == 2


def test_restore_skips_a_different_workload_with_the_same_name(place: Place) -> None:
    fault = place.fault()
    place.inject(fault)
    place.cluster.drop(SIM)
    place.cluster.put(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "sim", "namespace": "shop"},
            "spec": {"replicas": 0},
        }
    )
    assert place.restore(fault) is None
    assert place.thing["spec"]["replicas"] == 0
    assert place.said[-1:] == ["the workload no longer exists"]


def test_terminating_pods_are_waited_for_until_cancelled(place: Place) -> None:
    place.frozen = True
    place.cancel.set()
    with pytest.raises(Interrupted):
        place.inject(place.fault())
    assert place.said == ["2 pods still terminating"]
    assert place.thing["spec"]["replicas"] == 0


def test_restore_reports_an_exceeded_progress_deadline(place: Place) -> None:
    fault = place.fault()
    place.inject(fault)
    place.frozen = True
    late = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
    place.cluster.objects[SIM]["status"] = {"conditions": [late]}
    with pytest.raises(Unhealthy, match="ProgressDeadlineExceeded") as raised:
        place.restore(fault)
    assert raised.value.code == "FG0782"


@pytest.mark.parametrize("state", ["running", "waiting"])
def test_beside_other_faults_a_restore_accepts_unready_pods_only_if_they_run(place: Place, state) -> None:
    fault = place.fault(FaultMode.PAUSE)
    place.frozen = True
    late = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
    place.cluster.objects[SIM]["status"] = {"conditions": [late]}
    for name in place.pods():
        place.cluster.objects["v1", "Pod", "shop", name]["status"] = {
            "containerStatuses": [{"state": {state: {}}}]
        }
    with pytest.raises(Unhealthy):
        place.restore(fault)
    with nullcontext() if state == "running" else pytest.raises(Unhealthy):
        place.restore(fault, faults_remain=True)


def test_an_unreachable_cluster_is_a_retryable_error(place: Place) -> None:
    fault = place.fault()
    place.cluster.down = True
    with pytest.raises(OperationFailed) as raised:
        place.inject(fault)
    assert raised.value.is_transient


@pytest.mark.parametrize(
    ("selector", "text"),
    [
        ({"matchLabels": {"a": "1", "b": "2"}}, "a=1,b=2"),
        ({"matchExpressions": [{"key": "a", "operator": "In", "values": ["1", "2"]}]}, "a in (1,2)"),
        ({"matchExpressions": [{"key": "a", "operator": "NotIn", "values": ["1"]}]}, "a notin (1)"),
        ({"matchLabels": {"b": "2"}, "matchExpressions": [{"key": "a", "operator": "Exists"}]}, "b=2,a"),
        ({"matchExpressions": [{"key": "a", "operator": "DoesNotExist"}]}, "!a"),
    ],
)
def test_pod_selector_formatting(selector: Object, text: str) -> None:
    assert pod_selector({"spec": {"selector": selector}}) == text


def test_a_paused_workload_keeps_its_pods_and_its_spec(place: Place) -> None:
    fault, generation = place.fault(FaultMode.PAUSE), place.thing["metadata"]["generation"]
    place.inject(fault)
    place.restore(fault)
    assert place.fleet.calls == ["suspend_pods east", "resume_pods east"]
    assert (place.thing["metadata"]["generation"], place.pods()) == (generation, ["sim-0", "sim-1"])
