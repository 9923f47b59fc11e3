"""The `trust` scenario: check that budgets and a site's revocation hold under CA-based trust.

It trusts the sites by their CA, uses up a budget, revokes a site, and restarts edge-control's operators.
"""

import hashlib
import json
import secrets
from pathlib import Path

import yaml

from e2e.lab.grid_lab import CLUSTERS, CONTROL, EAST, EU, NETWORK, US, WEST
from e2e.lab.kube import GRID
from e2e.runner.scenario import Check, CheckPending, Evidence, Scenario, ScenarioContext, Step, eventually
from e2e.steps import actions, checks, routing, steady_state, temporary
from grid.contract.overlay import Overlay

_NETWORK = f"{GRID}/gridnetworks/{NETWORK}"
_SITES = f"{GRID}/gridsites"
_OPERATOR = f"{CONTROL}/grid-system/deployment/grid-operator"
# A token of an answer costs one cent, because gossip carries whole cents.
_QUOTA = {"filter": "quota", "prices": {"*": {"input": 0, "output": 10_000}}}
_ONE_CENT = 0.01
_AMPLE_USD = 1000.0
_WAIT_S = 60.0


def _move_to_ca(run: ScenarioContext) -> None:
    run.memory["changed"] = True
    run.mark("fault", "replace the pins with the CA")
    trust = {"caBundle": run.lab.ca_pem("grid-ca"), "domain": "grid.internal"}
    for cluster in CLUSTERS:
        kube = run.lab.kube(cluster)
        kube.merge(_NETWORK, {"spec": {"trust": trust}})
        for site in kube.items(_SITES):
            kube.merge(f"{_SITES}/{site['metadata']['name']}", {"spec": {"trust": None}})


def _site_is(name: str, reason: str, cluster: str = CONTROL) -> Check:
    """Check that a GridSite's status has this reason, and reflects its current spec."""

    def check(run: ScenarioContext) -> Evidence:
        site = run.lab.kube(cluster).get(f"{_SITES}/{name}") or {}
        status = site.get("status", {})
        seen = f"{status.get('phase')}: {status.get('reason')}"
        if status.get("reason") != reason or status["observedGeneration"] != site["metadata"]["generation"]:
            raise CheckPending(f"{name} is {seen}")
        return Evidence(f"in {cluster}, {name} has the reason {reason}", seen)

    return eventually(check, _WAIT_S)


def _tenant(run: ScenarioContext) -> str:
    """Return a tenant name that is unique to this run, since recorded spend cannot be reset."""
    return f"tenant-{run.id}"


def _edge_file(run: ScenarioContext, name: str) -> Path:
    return run.lab.state / "runtime/edge-config" / name


def _read_for_edit(run: ScenarioContext, name: str) -> str:
    """Return the text of one of the edges' configuration files, and keep it for the cleanup to restore."""
    text = _edge_file(run, name).read_text(encoding="utf-8")
    run.memory.setdefault("edge files", {})[name] = text
    return text


def _add_tenant(run: ScenarioContext) -> None:
    _set_cap(run, _ONE_CENT)
    key = secrets.token_hex(24)
    run.memory["key"] = key
    keys = json.loads(_read_for_edit(run, "api-keys.json"))
    keys["keys"].append({"sha256": hashlib.sha256(key.encode()).hexdigest(), "tenant": _tenant(run)})
    actions.replace_file(_edge_file(run, "api-keys.json"), json.dumps(keys))

    config = yaml.safe_load(_read_for_edit(run, "praxis.yaml"))
    admit = next(chain["filters"] for chain in config["filter_chains"] if chain["name"] == "admit")
    authorization = next(each for each in admit if each["filter"] == "model_authorization")
    authorization["tenants"][_tenant(run)] = ["*"]
    admit.append(_QUOTA)
    actions.replace_file(_edge_file(run, "praxis.yaml"), yaml.safe_dump(config))


def _set_cap(run: ScenarioContext, usd: float) -> None:
    policy = {"mode": "enforce", "tenants": [{"tenantId": _tenant(run), "capUsd": usd}]}
    for cluster in CLUSTERS:
        run.lab.kube(cluster).merge(_NETWORK, {"spec": {"budgetPolicy": policy}})


def _tenant_gets(status: int, edge: str) -> Check:
    """Return a check that repeats the test tenant's request at *edge* until it gets *status*.

    The cost of each successful answer is added to `cents` in the run's memory.
    """

    def check(run: ScenarioContext) -> Evidence:
        actions.send_request("request", edge=edge, key=run.recall("key"))(run)
        response = run.recall("request")
        if response.status == 200:
            cents = response.json()["usage"]["completion_tokens"]
            run.memory["cents"] = run.memory.get("cents", 0) + cents
        seen = f"status {response.status} {response.error or response.code}"
        if response.status != status:
            raise CheckPending(f"the tenant at edge-{edge}: {seen}, expected {status}")
        return Evidence(f"the tenant gets {status} at edge-{edge}", seen)

    return eventually(check, _WAIT_S)


def _agree_on_spend(*clusters: str) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        cents = run.recall("cents")
        for cluster in clusters:
            network = run.lab.kube(cluster).get(_NETWORK) or {}
            budgets = network.get("status", {}).get("budgetStatus", ())
            shown = [round(each["spendUsd"] * 100) for each in budgets if each["tenantId"] == _tenant(run)]
            if shown != [cents]:
                raise CheckPending(f"{cluster} shows {sum(shown)} cents, and the answers cost {cents}")
        return Evidence(f"{', '.join(clusters)} show what the answers cost", f"{cents} cents")

    return eventually(check, _WAIT_S)


def _edge_refuses_tenant(edge: str) -> tuple[Check, ...]:
    """Return checks that *edge* refuses the test tenant with 429 `budget_exhausted`.

    They first wait until the edge's overlay lists a tenant as over budget, so that no request succeeds and
    adds to the spend.
    """

    def mismatch(found: Overlay) -> str | None:
        return None if found.exhausted_tenants else "no tenant is at its cap"

    return (
        eventually(checks.overlay("the tenant is at its cap", mismatch, edge), _WAIT_S),
        eventually(checks.edge_has_revision(edge), _WAIT_S),
        _tenant_gets(429, edge),
        checks.error_code("request", "budget_exhausted"),
    )


def _revoke_west(run: ScenarioContext) -> None:
    run.mark("fault", f"revoke {WEST}")
    for cluster in (EAST, CONTROL):
        run.lab.kube(cluster).merge(_NETWORK, {"spec": {"trust": {"revokedSites": [WEST]}}})


def _lacks_west(found: Overlay) -> str | None:
    has_west = any(candidate.site == WEST for candidate in found.candidates)
    return f"it has {WEST}" if has_west else None


def _raise_cap(run: ScenarioContext) -> None:
    _set_cap(run, _AMPLE_USD)


def _restore(run: ScenarioContext) -> None:
    """Undo the scenario's changes to the edges' files, the trust settings and the budget.

    Each site's pinned certificate is restored before the CA bundle is removed, so that the sites always trust
    each other.
    """
    if "changed" not in run.memory:
        return
    actions.restore_all(run)
    for name, text in run.memory.get("edge files", {}).items():
        actions.replace_file(_edge_file(run, name), text)
    for cluster in CLUSTERS:
        run.lab.api.apply(cluster, "base")
        run.lab.kube(cluster).merge(_NETWORK, {"spec": {"trust": None, "budgetPolicy": None}})
    steady_state.restore(run)


_WEST_IS_GONE = (
    eventually(checks.overlay(f"edge-{EU} has no candidate in {WEST}", _lacks_west, EU), _WAIT_S),
    eventually(checks.edge_has_revision(EU), _WAIT_S),
    routing.served_by(EAST, edge=EU),
)

SCENARIO = Scenario(
    "trust",
    "Under a CA, a budget holds at every edge and a revoked site gets nothing, also after a restart.",
    (
        temporary.FIRST_STEP,
        Step(
            "Trust the grid's CA and remove every pin: both regions still serve.",
            action=_move_to_ca,
            checks=(
                _site_is(EAST, "TlsVerified"),
                _site_is(WEST, "TlsVerified"),
                steady_state.wait_until_stable,
                routing.served_by(EAST, edge=US),
                routing.served_by(WEST, edge=EU),
            ),
        ),
        Step(
            "Give a tenant a budget of one cent: one answer uses it up, at both edges.",
            action=_add_tenant,
            checks=(
                _tenant_gets(200, US),
                *_edge_refuses_tenant(EU),
                *_edge_refuses_tenant(US),
                _agree_on_spend(*CLUSTERS),
                routing.served_by(WEST, edge=EU),
            ),
        ),
        Step(
            "Revoke provider-west: the eu-west edge turns to provider-east.",
            action=_revoke_west,
            checks=(_site_is(WEST, "Revoked"), _site_is(WEST, "Revoked", EAST), *_WEST_IS_GONE),
        ),
        Step(
            "Restart edge-control's operators with a higher cap: the spend and the revocation remain.",
            action=actions.in_order(actions.fault("stop", _OPERATOR), _raise_cap, actions.restore(_OPERATOR)),
            checks=(
                _tenant_gets(200, EU),  # only a new operator can have lifted the cap
                _agree_on_spend(EAST, CONTROL),
                _site_is(WEST, "Revoked"),
                *_WEST_IS_GONE,
            ),
        ),
    ),
    cleanup=_restore,
    skip_reason=temporary.needs_topology,
)
