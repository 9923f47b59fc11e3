"""Add a site and a model with one resource each, without touching a gateway."""

from e2e.lab.grid_lab import CONTROL, EAST, EDGE, EU, US, WEST, WEST_CLUSTER
from e2e.lab.kube import GRID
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
from e2e.steps import actions, checks, routing, steady_state, temporary

_SITE = f"{GRID}/gridsites/{WEST}"
_NEW = "new-model"
_WAIT_S = 45.0  # under the kubelet's own period for updating a mounted ConfigMap


def _remove_site(run: ScenarioContext) -> None:
    site = run.lab.kube(CONTROL).get(_SITE)
    if site is None:
        raise CheckFailed(f"there is no GridSite {WEST}")
    del site["status"], site["spec"]["gatewayEndpoint"]  # the operator must learn the address again
    site["metadata"] = {
        key: site["metadata"][key] for key in ("name", "labels", "annotations") if key in site["metadata"]
    }
    run.memory["site"], run.memory["gateway"] = site, _gateway_process(run)
    run.mark("fault", f"delete GridSite {WEST}")
    run.lab.kube(CONTROL).delete(_SITE)


def _apply_unpinned(run: ScenarioContext) -> None:
    site = run.recall("site")
    spec = {key: value for key, value in site["spec"].items() if key != "trust"}
    run.mark("fault", "apply it unpinned")
    run.lab.kube(CONTROL).create(f"{GRID}/gridsites", site | {"spec": spec})


def _pin(run: ScenarioContext) -> None:
    run.mark("fault", "pin it")
    run.lab.kube(CONTROL).merge(_SITE, {"spec": {"trust": run.recall("site")["spec"]["trust"]}})


def _restore_site(run: ScenarioContext) -> None:
    """Have Forge apply provider-west's GridSite again, if the scenario has deleted it.

    Forge would otherwise report the object that the scenario recreated as drift.
    """
    if "site" in run.memory:
        run.lab.api.apply(CONTROL, "base")


def _awaits_pin(run: ScenarioContext) -> Evidence:
    status = (run.lab.kube(CONTROL).get(_SITE) or {}).get("status", {})
    if status.get("reason") != "TrustMaterialMissing":
        raise CheckPending(f"{WEST} is {status.get('phase')}: {status.get('reason')}")
    return Evidence("the site is discovered but not trusted", status["message"])


def _edges_have_cluster(*, wanted: bool) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        names: list[str] = []
        for edge in (US, EU):
            response = run.lab.admin(edge, "/config")
            if response.status != 200:
                raise CheckPending(f"edge-{edge} does not report its configuration: {response.error}")
            names = [cluster["name"] for cluster in response.json()["clusters"]]
            if (WEST_CLUSTER in names) is not wanted:
                raise CheckPending(f"edge-{edge} {'lacks' if wanted else 'still has'} {WEST_CLUSTER}")
        return Evidence(f"both edges {'have' if wanted else 'lack'} {WEST_CLUSTER}", ", ".join(names))

    return eventually(check, _WAIT_S)


def _add_model(run: ScenarioContext) -> None:
    token = {"name": "provider-credential", "key": "token"}
    temporary.start_simulator(run, WEST, _NEW, token, f"--models={_NEW}")
    auth = {"strategy": "bearer_token", "secretRef": {"namespace": "grid-system", **token}}
    temporary.add_provider(
        run, WEST, _NEW, [_NEW], {"providerKind": "vllm", "backendKind": "local", "auth": auth}
    )


def _gateway_process(run: ScenarioContext) -> str:
    pod = temporary.ready_pod(run, WEST, "provider-gateway")
    return (
        f"{pod['metadata']['name']}, restarted {pod['status']['containerStatuses'][0]['restartCount']} times"
    )


def _same_gateway(run: ScenarioContext) -> Evidence:
    if (now := _gateway_process(run)) != run.recall("gateway"):
        raise CheckFailed(f"the provider gateway changed: {run.recall('gateway')} -> {now}")
    return Evidence("the provider gateway is the same process", now)


SCENARIO = Scenario(
    "site_join",
    "A site or a model joins with one resource, and no gateway is edited or restarted.",
    (
        temporary.FIRST_STEP,
        Step(
            "Without its GridSite, the edges have no address for provider-west.",
            action=actions.in_order(actions.remember_processes, _remove_site),
            checks=(_edges_have_cluster(wanted=False), routing.served_by(EAST, edge=EU)),
        ),
        Step(
            "A GridSite without a pinned certificate changes nothing.",
            action=_apply_unpinned,
            checks=(eventually(_awaits_pin, _WAIT_S), _edges_have_cluster(wanted=False)),
        ),
        Step(
            "Pin the certificate: the edges load the address and use the site.",
            action=_pin,
            checks=(
                _edges_have_cluster(wanted=True),
                steady_state.wait_until_stable,
                routing.served_by(WEST, edge=EU),
            ),
        ),
        Step(
            "Create an InferenceProvider: its new model answers at the edge.",
            action=_add_model,
            checks=(eventually(routing.answered_by(WEST, _NEW, _NEW), _WAIT_S),),
        ),
        Step("No gateway restarted.", (checks.nothing_restarted({EDGE, f"grid-edge-{EU}"}), _same_gateway)),
    ),
    cleanup=actions.in_order(_restore_site, temporary.remove_all),
    skip_reason=temporary.needs_topology,
)
