"""Serve a pod through a gateway in its own cluster, configured only by mounted ConfigMaps."""

import json
from contextlib import suppress

import yaml

from e2e.lab.grid_lab import CONTROL, EAST, MODEL, WEST, GridLab, LabUnavailable
from e2e.lab.kube import APPS, CORE, KubeRequestFailed
from e2e.runner.scenario import (
    Check,
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, checks, routing, temporary

_GATEWAY, _CLIENT = "workload-gateway", "workload-client"
_EAST_PROVIDERS = ((EAST, "sim-a"), (EAST, "sim-b"))
_WAIT_S = 45.0  # under the kubelet's own period for updating a mounted ConfigMap
_CLIENT_SOURCE = """
import http.client, json, sys, time
while True:
    connection = http.client.HTTPConnection(sys.argv[1], 8080, timeout=10)
    try:
        connection.request("POST", "/v1/chat/completions", sys.argv[2], {"Content-Type": "application/json"})
        response = connection.getresponse()
        response.read()
        result = {"status": response.status, "request_id": response.headers["x-request-id"]}
    except (OSError, http.client.HTTPException) as error:
        result = {"status": 0, "error": str(error)}
    connection.close()
    print(json.dumps(result), flush=True)
    time.sleep(0.2)
"""


def _skip_reason(lab: GridLab) -> str | None:
    existing = None
    with suppress(KubeRequestFailed, LabUnavailable):  # the first step reports a broken lab
        existing = lab.kube(CONTROL).get(f"{APPS}/deployments/{_GATEWAY}")
    if existing and temporary.LABEL not in existing["metadata"].get("labels", {}):
        return f"{CONTROL} already has a Deployment {_GATEWAY}"
    return temporary.needs_topology(lab)


def _deploy(run: ScenarioContext) -> None:
    for manifest in yaml.safe_load_all(
        (run.lab.config.parent / "examples" / f"{_GATEWAY}.yaml").read_bytes()
    ):
        temporary.create(run, CONTROL, manifest)
    temporary.ready_pod(run, CONTROL, _GATEWAY)
    address = (run.lab.kube(CONTROL).get(f"{CORE}/services/{_GATEWAY}") or {})["spec"]["clusterIP"]
    body = json.dumps({"model": MODEL, "messages": [{"role": "user", "content": "hello"}]})
    temporary.create(
        run, CONTROL, temporary.pod(run, _CLIENT, ["python3", "-c", _CLIENT_SOURCE, address, body])
    )
    temporary.ready_pod(run, CONTROL, _CLIENT)


def _client_served_by(site: str) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        routed = {line.get("request_id"): line for line in run.lab.pod_log(CONTROL, f"app={_GATEWAY}")}
        sent = run.lab.pod_log(CONTROL, f"app={_CLIENT}")
        served = [
            routed[each["request_id"]]
            for each in sent
            if each["status"] == 200 and each["request_id"] in routed
        ]
        if not served:
            raise CheckPending(f"no request succeeded; the last: {sent[-1:]}")
        if served[-1]["provider"] != site:
            raise CheckPending(f"the gateway still routes to {served[-1]['provider']}")
        return routing.in_simulator_log(site, checks.SIMULATORS, served[-1]["request_id"])(run)

    return eventually(check, _WAIT_S)


def _drain_east(run: ScenarioContext) -> None:
    run.mark("fault", f"drain {EAST}")
    actions.set_drain("all", *_EAST_PROVIDERS)(run)


def _undisturbed(run: ScenarioContext) -> Evidence:
    statuses = [line["status"] for line in run.lab.pod_log(CONTROL, f"app={_CLIENT}", 3600)]
    statuses = statuses[statuses.index(200) :]  # a new Service refuses connections at first
    restarts = temporary.ready_pod(run, CONTROL, _GATEWAY)["status"]["containerStatuses"][0]["restartCount"]
    if restarts or set(statuses) != {200}:
        raise CheckFailed(f"{restarts} restarts, statuses {sorted(set(statuses))}")
    return Evidence("no restart and no failed request", f"{len(statuses)} requests")


SCENARIO = Scenario(
    "workload_ingress",
    "A pod reaches the grid through a gateway in its cluster, which follows a projected overlay.",
    (
        temporary.FIRST_STEP,
        Step(
            "Deploy the gateway and a client in edge-control: the nearest site serves the client.",
            action=_deploy,
            checks=(_client_served_by(EAST),),
        ),
        Step(
            "Drain provider-east: the mounted overlay changes and the client moves to provider-west.",
            action=_drain_east,
            checks=(_client_served_by(WEST), _undisturbed),
        ),
    ),
    cleanup=actions.in_order(actions.set_drain(None, *_EAST_PROVIDERS), temporary.remove_all),
    skip_reason=_skip_reason,
)
