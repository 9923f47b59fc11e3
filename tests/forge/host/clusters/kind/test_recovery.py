"""Status stored before a node restart does not count as recovery."""

import pytest

from forge.host.clusters import owner_marker
from forge.host.clusters.api import ApiUnreachable
from forge.host.clusters.kind import recovery

STARTED = {"node": 60.5}
BEFORE, AFTER = "1970-01-01T00:00:59Z", "1970-01-01T00:01:01Z"
POD = "pod shop/web to become ready"


def pod(since=AFTER, *, ready=True, phase="Running", node="node", **metadata):
    state = {"running": {"startedAt": since}} if since else {"terminated": {"exitCode": 255}}
    return {
        "metadata": {"namespace": "shop", "name": "web", "labels": {"app": "web"}, **metadata},
        "spec": {"nodeName": node},
        "status": {"phase": phase, "containerStatuses": [{"ready": ready, "state": state}]},
    }


@pytest.mark.parametrize(
    ("found", "renewed", "expected"),
    [
        pytest.param(pod(), AFTER, "", id="all is back"),
        pytest.param(pod(BEFORE), AFTER, POD, id="ready, but stored before the restart"),
        pytest.param(pod(None, ready=False), AFTER, POD, id="not started again"),
        pytest.param(pod(ready=False), AFTER, POD, id="started but not ready"),
        pytest.param(pod(BEFORE, node="other"), AFTER, "", id="on another node"),
        pytest.param(pod(None, ready=False, phase="Succeeded"), AFTER, "", id="a finished job"),
        pytest.param(pod(BEFORE, deletionTimestamp=BEFORE), AFTER, "", id="being deleted"),
        pytest.param(pod(), BEFORE, "the controller manager to take its lease", id="endpoints are stale"),
    ],
)
def test_pending_recovery_checks(found, renewed, expected):
    lease = {"spec": {"holderIdentity": "node_1234", "renewTime": renewed}}
    assert recovery.pending(STARTED, [found], lease) == expected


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
