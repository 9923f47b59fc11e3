"""Status stored before a node restart does not count as recovery."""

import pytest

from forge.host.clusters import owner_marker
from forge.host.clusters.api import ApiUnreachable
from forge.host.clusters.kind import recovery

STARTED = {"node": 60.5}
BEFORE, AFTER = "1970-01-01T00:00:59Z", "1970-01-01T00:01:01Z"
POD = "pod shop/web to become ready"


def pod(since=AFTER, *, ready=True, phase="Running", node="node", changed=AFTER, exited=None, **metadata):
    """changed: when its readiness last changed. exited: when its previous run had started."""
    last = {"terminated": {"startedAt": exited}} if exited else {}
    state = {"running": {"startedAt": since}} if since else {"terminated": {"exitCode": 255}}
    return {
        "metadata": {"namespace": "shop", "name": "web", "labels": {"app": "web"}, **metadata},
        "spec": {"nodeName": node},
        "status": {
            "phase": phase,
            "podIPs": [{"ip": "10.1.0.2"}],
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": changed}],
            "containerStatuses": [{"ready": ready, "state": state, "lastState": last}],
        },
    }


@pytest.mark.parametrize(
    ("found", "renewed", "expected"),
    [
        pytest.param(pod(), AFTER, "", id="all is back"),
        pytest.param(pod(BEFORE), AFTER, POD, id="ready, but stored before the restart"),
        pytest.param(pod(None, ready=False), AFTER, POD, id="not started again"),
        pytest.param(pod(ready=False), AFTER, POD, id="started but not ready"),
        pytest.param(pod(None, ready=False, phase="Pending"), AFTER, POD, id="running init containers again"),
        pytest.param(pod(None, ready=False, phase="Pending", changed=BEFORE), AFTER, "", id="never started"),
        pytest.param(pod(ready=False, exited=AFTER), AFTER, POD, id="crashed during the boot"),
        pytest.param(
            pod(ready=False, changed=BEFORE, exited=BEFORE), AFTER, POD, id="stopped while starting"
        ),
        pytest.param(
            pod(ready=False, changed=BEFORE, exited=AFTER), AFTER, "", id="crashes as it did before"
        ),
        pytest.param(pod(BEFORE, node="other"), AFTER, "", id="on another node"),
        pytest.param(pod(None, ready=False, phase="Succeeded"), AFTER, "", id="a finished job"),
        pytest.param(pod(BEFORE, deletionTimestamp=BEFORE), AFTER, "", id="being deleted"),
        pytest.param(pod(), BEFORE, "kube-controller-manager to take its lease", id="endpoints are stale"),
    ],
)
def test_pending_recovery_checks(found, renewed, expected):
    assert recovery.pending(STARTED, [found], [led("kube-controller-manager", renewed)]) == expected


def led(name, renewed=AFTER, holder="node_1234"):
    metadata = {"namespace": "kube-system", "name": name}
    return {"metadata": metadata, "spec": {"holderIdentity": holder, "renewTime": renewed}}


def unprobed(component, node="node", *, is_static=True):
    annotations = {"kubernetes.io/config.mirror": "hash"} if is_static else {}
    return pod(ready=False, node=node, labels={"component": component}, annotations=annotations)


API, ETCD, SCHEDULER = map(unprobed, ("kube-apiserver", "etcd", "kube-scheduler"))
PROBED = SCHEDULER | {"status": pod()["status"]}
NO_LEADER = "kube-scheduler to take its lease"


@pytest.mark.parametrize(
    ("pods", "leases", "expected"),
    [
        pytest.param([API, ETCD, SCHEDULER], [led("kube-scheduler")], "", id="each is seen to work"),
        pytest.param([API, SCHEDULER], [led("kube-scheduler", BEFORE)], NO_LEADER, id="an old lease"),
        pytest.param([API, SCHEDULER], [led("kube-scheduler", holder="")], NO_LEADER, id="a released lease"),
        pytest.param([API, PROBED], [led("kube-scheduler", holder="")], "", id="an abandoned lease"),
        pytest.param([API, SCHEDULER], [], POD, id="without leader election"),
        pytest.param([API, SCHEDULER], [led("kube-scheduler", holder="other_1")], POD, id="a standby"),
        pytest.param([API, unprobed("kube-apiserver", "other")], [], POD, id="two API servers"),
        pytest.param([API, unprobed("etcd", is_static=False)], [], POD, id="the user's own etcd"),
    ],
)
def test_the_control_plane_need_not_wait_for_its_probes(pods, leases, expected):
    assert recovery.pending(STARTED, pods, leases) == expected


@pytest.mark.parametrize(
    ("protocols", "behind", "expected"),
    [
        (["UDP", "TCP"], pod(), [("10.0.0.9", 81)]),
        (["UDP"], pod(), []),
        (["TCP"], pod(labels={"app": "other"}), []),
        (["TCP"], pod(namespace="other"), []),
    ],
)
def test_only_tcp_ports_with_a_pod_behind_them_are_dialled(protocols, behind, expected):
    ports = [{"port": port, "protocol": protocol} for port, protocol in enumerate(protocols, 80)]
    service = {
        "metadata": {"namespace": "shop"},
        "spec": {"selector": {"app": "web"}, "ports": ports},
        "status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.9"}]}},
    }
    assert list(recovery.load_balancer_ports([service], [behind])) == expected


@pytest.mark.parametrize(
    ("address", "listed_ready", "ready", "waits"),
    [
        ("10.1.0.2", True, True, False),
        ("10.1.0.9", True, True, True),
        ("10.1.0.2", False, True, True),
        ("10.1.0.9", False, False, False),
    ],
)
def test_a_ready_pod_must_be_in_its_service_at_its_new_address(address, listed_ready, ready, waits):
    endpoint = {"addresses": [address], "conditions": {"ready": listed_ready}, "targetRef": {"uid": "u"}}
    assert bool(recovery.pending_endpoints([pod(uid="u", ready=ready)], [{"endpoints": [endpoint]}])) is waits


@pytest.mark.parametrize(
    ("namespace", "holder", "renewed", "is_stale"),
    [
        pytest.param("kube-system", "node_1234", BEFORE, True, id="the scheduler's"),
        pytest.param("shop", "web-1", BEFORE, True, id="a pod's"),
        pytest.param("shop", "web_1234", AFTER, False, id="taken again"),
        pytest.param("shop", "web-far_1234", BEFORE, False, id="of a pod whose node kept running"),
        pytest.param("shop", "website_1234", BEFORE, False, id="held from outside the cluster"),
        pytest.param("kube-node-lease", "node", BEFORE, False, id="a heartbeat"),
        pytest.param("shop", None, BEFORE, False, id="free"),
    ],
)
def test_only_leases_of_processes_that_ended_with_their_node_are_stale(namespace, holder, renewed, is_stale):
    lease = {
        "metadata": {"namespace": namespace, "name": "x"},
        "spec": {"holderIdentity": holder, "renewTime": renewed},
    }
    assert (
        any(recovery.stale_leases(STARTED, [lease], [pod(), pod(name="web-far", node="other")])) is is_stale
    )


@pytest.mark.parametrize(
    ("renewed", "is_stale"), [("2999-01-01T00:00:09Z", True), ("2999-01-01T00:00:11Z", False)]
)
def test_the_lease_of_a_static_pod_that_exited_is_stale(renewed, is_stale):
    node = next(iter(STARTED))
    static = pod(name=f"manager-{node}")
    static["status"]["containerStatuses"][0]["lastState"] = {
        "terminated": {"finishedAt": "2999-01-01T00:00:10Z"}
    }
    metadata = {"namespace": static["metadata"]["namespace"], "name": "manager"}
    lease = {"metadata": metadata, "spec": {"holderIdentity": f"{node}_1", "renewTime": renewed}}
    assert any(recovery.stale_leases(STARTED, [lease], [static])) is is_stale


class FailingApi:
    def __init__(self, status):
        self.status = status

    def get(self, path, timeout_s):
        return self.status, {"kind": "Status", "code": self.status}


@pytest.mark.parametrize("read", [owner_marker.read, owner_marker.uid])
@pytest.mark.parametrize("status", [403, 429, 500, 503])
def test_a_booting_api_is_not_taken_for_a_cluster_without_a_marker(read, status):
    assert not read(FailingApi(404))
    with pytest.raises(ApiUnreachable, match=str(status)):
        read(FailingApi(status))
