"""A workload's restarts are counted as in `kubectl get pods`."""

import pytest

from forge.plan.readiness.states import Verdict
from forge.stack.pods.workload_status import workload_status


@pytest.mark.parametrize(
    ("init_container", "restarts"),
    [
        pytest.param({"name": "helper", "restartPolicy": "Always"}, 10, id="a sidecar counts"),
        pytest.param({"name": "helper"}, 4, id="a finished init container does not"),
    ],
)
def test_the_restarts_of_all_pods_are_added_up(init_container, restarts):
    pod = {
        "spec": {"initContainers": [init_container], "containers": [{"name": "app"}]},
        "status": {
            "initContainerStatuses": [{"name": "helper", "restartCount": 3}],
            "containerStatuses": [{"name": "app", "restartCount": 2}],
        },
    }
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    assert workload_status("east", deployment, [pod, pod], Verdict()).restarts == restarts
