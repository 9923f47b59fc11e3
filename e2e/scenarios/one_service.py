"""The `one_service` scenario: a key, its limits and its revocation must hold at both edges of a fleet.

The scenario kills an edge and the shared store along the way. For a while, the other edge's file states no
limit, so it has only those of the dead edge.
"""

import json
from contextlib import closing
from dataclasses import replace
from itertools import cycle
from pathlib import Path

import yaml

from e2e.lab.fleet import EDGES, METERED, STORE, edge_config, edge_service
from e2e.lab.grid_lab import EAST, EAST_CLUSTERS, EU, MODEL, US, WEST_CLUSTER, GridLab
from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import Check, CheckFailed, CheckPending, Evidence, ScenarioContext, Step, eventually
from e2e.steps import actions, checks, fleet, routing

_BUDGET_USD = 1.0
_PRICE = {"input_price": 20_000, "output_price": 0}  # so that every request costs the same
_WAIT_S = 30.0
_DEMO = "demo"  # the tenant of the background traffic
_LIMITING_FILTERS = ("model_authorization", "quota")


def _tenant(run: ScenarioContext) -> str:
    """Return a tenant name that is unique to this run, since recorded spend cannot be reset."""
    return f"customer-{run.id}"


def _us_only(run: ScenarioContext) -> str:
    return f"us-only-{run.id}"


def _config_file(run: ScenarioContext) -> Path:
    return run.lab.state / "runtime/edge-config/praxis.yaml"


def _create_key(run: ScenarioContext) -> None:
    """Make the edges share API keys through the store, and create a key for a tenant with a budget."""
    file = _config_file(run)
    run.memory["config"] = file.read_text("utf-8")
    config = yaml.safe_load(run.memory["config"])
    config["store"]["keys_secret_file"] = "${KEYS_SECRET_DIR}/value"  # noqa: S105 - a path
    chains = {chain["name"]: chain["filters"] for chain in config["filter_chains"]}
    admit = {each["filter"]: each for each in chains["admit"]}
    admit["api_key_auth"]["keys"] = json.loads(file.with_name("api-keys.json").read_bytes())["keys"]
    admit["api_key_auth"]["file"] = "${DATA_DIR}/keys.json"
    admit["model_authorization"]["tenants"] |= {_tenant(run): ["*"], _us_only(run): ["*"]}
    chains["route"][0]["tenant_regions"] = {_us_only(run): [US]}
    clusters = (*EAST_CLUSTERS, WEST_CLUSTER)
    usage = {
        "filter": "usage",
        "file": "${DATA_DIR}/usage.db",
        "spend_path": "/v1/spend",
        "usd_per_month": {"default": _BUDGET_USD, _DEMO: None, METERED: None, _us_only(run): None},
        "upstreams": [{"cluster": name, "model": MODEL, "spending": dict(_PRICE)} for name in clusters],
    }
    chains["route"].insert(1, usage)
    run.memory["limited"] = yaml.safe_dump(config)
    actions.replace_file(file, run.memory["limited"])
    run.memory["key"] = _key_command(run, US, "create", _tenant(run))
    run.memory["us-only key"] = _key_command(run, US, "create", _us_only(run))


def _remove_limits(run: ScenarioContext) -> None:
    config = yaml.safe_load(run.memory["limited"])
    for chain in config["filter_chains"]:
        chain["filters"] = [each for each in chain["filters"] if each["filter"] not in _LIMITING_FILTERS]
        for entry in chain["filters"]:
            entry.pop("usd_per_month", None)
            entry.pop("tenant_regions", None)
    actions.replace_file(_config_file(run), yaml.safe_dump(config))


def _restore_limits(run: ScenarioContext) -> None:
    actions.replace_file(_config_file(run), run.memory["limited"])


def _states_no_limit(run: ScenarioContext) -> Evidence:
    for chain in edge_config(run.lab, EU)["filter_chains"]:
        if any(entry.get("usd_per_month") or entry.get("tenant_regions") for entry in chain["filters"]):
            raise CheckPending(f"{EU} still runs the file with limits")
    return Evidence(f"{EU} runs a file that states no limit", "by its /config")


def _region_holds(run: ScenarioContext) -> Evidence:
    actions.send_request("request", edge=EU, key=run.memory["us-only key"])(run)
    checks.has_status("request")(run)
    return eventually(checks.handled_by("request", EAST), routing.LOG_DELAY_S)(run)


def _revoke_key(run: ScenarioContext) -> None:
    _key_command(run, EU, "revoke", _tenant(run))


def _restore_config(run: ScenarioContext) -> None:
    if "config" in run.memory:
        actions.replace_file(_config_file(run), run.memory["config"])


def _key_command(run: ScenarioContext, edge: str, action: str, tenant: str) -> str:
    done = run.lab.api.exec(edge_service(edge), "praxis-edge", "key", action, tenant, check=False)
    if done.returncode:
        raise CheckFailed(f"`key {action}` failed at {edge}: {done.stderr.strip()}")
    return done.stdout.strip()


def _chat(run: ScenarioContext, edge: str) -> HttpResponse:
    client = run.lab.client(edge)
    with closing(client.connection):
        return client.chat(key=run.memory["key"])


def _spent(run: ScenarioContext, edge: str) -> float:
    with closing(run.lab.client(edge).connection) as connection:
        response = connection.send("GET", "/v1/spend", b"", {"Authorization": f"Bearer {run.memory['key']}"})
    if response.status != 200:
        raise CheckPending(f"{edge} answers the key with {response.status}")
    return float(response.json()["month"]["usd"])


def _books_agree(run: ScenarioContext) -> Evidence:
    expected = run.memory.get("usd", 0.0)
    for edge in EDGES:
        found = _spent(run, edge)
        if found != expected:
            raise CheckPending(f"{edge} reports {found:g} USD, expected {expected:g}")
    return Evidence("both edges accept the key and report its whole spend", f"{expected:g} USD")


def _budget_holds(run: ScenarioContext) -> Evidence:
    answers = 0
    cost = 0.0
    usd = 0.0
    for edge in cycle(EDGES):
        usd = round(answers * cost, 6)
        expected = 200 if usd < _BUDGET_USD else 429
        status = _chat(run, edge).status
        if status != expected:
            raise CheckFailed(f"{edge} answered {status} after {usd:g} of {_BUDGET_USD:g} USD")
        if status == 429:
            break
        answers += 1
        cost = cost or _spent(run, edge)
        if not cost:
            raise CheckFailed(f"{edge} charged nothing")
    run.memory["usd"] = usd
    return Evidence("the edges stop at one budget", f"{answers} answers for {usd:g} USD")


def _refused(status: int, *edges: str) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        for edge in edges:
            found = _chat(run, edge).status
            if found != status:
                raise CheckFailed(f"{edge} answered {found}, expected {status}")
        return Evidence(f"the key gets {status}", " and ".join(edges))

    return check


def _skip_reason(lab: GridLab) -> str | None:
    if (lab.state / "secrets/keys-secret").exists():
        return None
    return "this copy of grid-fleet has no secret keys-secret; make a new one with `praxis-forge config init`"


_AGREE = eventually(_books_agree, _WAIT_S)

_SCENARIO = fleet.scenario(
    "one_service",
    "A key, its limits and its revocation hold at both edges, whichever part of the fleet is killed.",
    Step("Create a key at us-east: both edges accept it.", (_AGREE,), _create_key),
    Step("Spend its budget across both edges.", (_budget_holds, _AGREE)),
    Step(
        "Kill the us-east edge: its spend still counts.",
        action=fleet.fault("kill", edge_service(US)),
        checks=(fleet.leaves_rotation(US), _refused(429, EU)),
    ),
    Step(
        "Remove all limits from the file of eu-west: the budget and a tenant's region still hold there.",
        action=_remove_limits,
        checks=(eventually(_states_no_limit, _WAIT_S), _refused(429, EU), _region_holds),
    ),
    Step(
        "Restore the limits and the edge: nothing counts twice.",
        action=actions.in_order(_restore_limits, fleet.restore),
        checks=(fleet.RECOVERS, _AGREE),
    ),
    Step("Kill the store: the budget stays used up.", (_refused(429, *EDGES),), fleet.fault("kill", STORE)),
    Step("Start an empty store: nothing counts twice.", (fleet.RECOVERS, _AGREE), fleet.restore),
    Step(
        "Revoke the key at eu-west while us-east is dead.",
        action=actions.in_order(fleet.fault("kill", edge_service(US)), _revoke_key),
    ),
    Step("Restore the edge: both refuse the key.", (fleet.RECOVERS, _refused(401, *EDGES)), fleet.restore),
    cleanup=_restore_config,
)
SCENARIO = replace(_SCENARIO, skip_reason=_skip_reason)
