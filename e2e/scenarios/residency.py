"""The `residency` scenario: check that requests stay within their allowed regions and zones.

It turns on JWTs, per-tenant limits on regions and external APIs, sovereignty zones and the failback ramp.
"""

import secrets
from pathlib import Path

import yaml

from e2e.lab.grid_lab import CONTROL, EAST, EAST_CLUSTERS, EU, MODEL, NETWORK, US, WEST, WEST_CLUSTER, GridLab
from e2e.lab.kube import GRID
from e2e.runner.scenario import Check, CheckPending, Evidence, Scenario, ScenarioContext, Step, eventually
from e2e.steps import actions, checks, routing, temporary
from e2e.steps.issuer import AUDIENCE, Issuer
from grid.contract.overlay import FULL_PERCENT, Overlay

_ANYWHERE, _EU_ONLY, _NO_APIS = "anywhere", "eu-only", "no-apis"
_API = "vendor"
_NETWORK, _EU_SITE = f"{GRID}/gridnetworks/{NETWORK}", f"{GRID}/gridsites/edge-{EU}"
_ZONES = {f"{GRID}/gridsites/{WEST}": "eu", f"{GRID}/gridsites/{EAST}": "us", _EU_SITE: "eu"}
_WEST_PROVIDER, _EAST_PROVIDERS = (WEST, "sim-west"), ((EAST, "sim-a"), (EAST, "sim-b"))
_WAIT_S = 45.0


def _skip_reason(lab: GridLab) -> str | None:
    if not lab.is_embedded:
        return "only the embedded runtime's edges can reach the scenario's JWT issuer"
    return temporary.needs_topology(lab)


def _edge_config(run: ScenarioContext) -> Path:
    return run.lab.state / "runtime/edge-config/praxis.yaml"


def _accept_jwts(run: ScenarioContext) -> None:
    issuer = run.memory["issuer"] = Issuer()
    config = yaml.safe_load(run.memory.setdefault("config", _edge_config(run).read_text(encoding="utf-8")))
    chains = {chain["name"]: chain["filters"] for chain in config["filter_chains"]}
    filters = {each["filter"]: each for chain in chains.values() for each in chain}
    auth = {"issuer": issuer.url, "jwks_url": issuer.url, "audiences": [AUDIENCE], "allow_api_keys": True}
    chains["admit"].insert(0, {"filter": "jwt_auth", **auth})
    filters["model_authorization"]["default"] = ["*"]
    filters["grid_route"] |= {
        "tenant_regions": {_EU_ONLY: [EU]},
        "tenant_external_egress": {_NO_APIS: "deny"},
    }
    actions.replace_file(_edge_config(run), yaml.safe_dump(config))


def _add_api(run: ScenarioContext) -> None:
    token = {"name": "provider-credential", "key": "token"}
    temporary.start_simulator(run, WEST, _API, token, f"--models={_API}")
    auth = {"strategy": "bearer_token", "secretRef": {"namespace": "grid-system", **token}}
    spec = {
        "providerKind": "openai",
        "backendKind": "api_provider",
        "auth": auth,
        "spending": {"unlimited": True},
    }
    temporary.add_provider(run, WEST, _API, [_API], spec)


def _set_zones(run: ScenarioContext) -> None:
    for path, zone in _ZONES.items():
        run.lab.kube(CONTROL).merge(path, {"spec": {"sovereigntyZone": zone}})


def _delete_site(run: ScenarioContext) -> None:
    run.mark("fault", f"delete GridSite edge-{EU}")
    run.lab.kube(CONTROL).delete(_EU_SITE)


def _reopen_with_ramp(run: ScenarioContext) -> None:
    run.lab.kube(CONTROL).merge(_NETWORK, {"spec": {"failbackRamp": "15s"}})
    actions.set_drain(None, *_EAST_PROVIDERS)(run)


def _restore(run: ScenarioContext) -> None:
    if "issuer" not in run.memory:
        return
    run.memory["issuer"].close()
    actions.replace_file(_edge_config(run), run.recall("config"))
    kube = run.lab.kube(CONTROL)
    kube.merge(_NETWORK, {"spec": {"failbackRamp": None}})
    for path in filter(kube.get, _ZONES):
        kube.merge(path, {"spec": {"sovereigntyZone": None}})
    run.lab.api.apply(CONTROL, "base")
    actions.set_drain(None, _WEST_PROVIDER, *_EAST_PROVIDERS)(run)
    temporary.remove_all(run)


def _gets(tenant: str, status: int, *, edge: str = US, model: str = MODEL, lifetime_s: int = 600) -> Check:
    """Check that a request with a tenant's JWT gets *status*. Another status raises CheckPending."""

    def check(run: ScenarioContext) -> Evidence:
        token = run.recall("issuer").token(tenant, lifetime_s)
        actions.send_request("request", edge=edge, model=model, key=token)(run)
        response = run.recall("request")
        seen = f"status {response.status} {response.error or response.code}"
        if response.status != status:
            raise CheckPending(f"{tenant} at edge-{edge}: {seen}, expected {status}")
        return Evidence(f"{tenant} gets {status} for {model} at edge-{edge}", seen)

    return check


def _served_by(site: str) -> Check:
    return eventually(checks.handled_by("request", site), routing.LOG_DELAY_S)


def _at_edge(edge: str, claim: str, condition: checks.OverlayCondition) -> tuple[Check, Check]:
    rendered = checks.overlay(claim, condition, edge)
    return eventually(rendered, _WAIT_S), eventually(checks.edge_has_revision(edge), _WAIT_S)


def _eu_edge_has(*clusters: str) -> tuple[Check, Check]:
    def mismatch(found: Overlay) -> str | None:
        present = {candidate.cluster for candidate in found.candidates}
        return None if present == set(clusters) else f"it has {', '.join(sorted(present)) or 'nothing'}"

    return _at_edge(EU, f"edge-{EU} has {', '.join(clusters) or 'no candidate'}", mismatch)


def _names_the_site(run: ScenarioContext) -> Evidence:
    conditions = (run.lab.kube(CONTROL).get(_NETWORK) or {})["status"]["conditions"]
    message = next(each.get("message", "") for each in conditions if each["type"] == "ConsumerSitesKnown")
    if f"GridSite edge-{EU} does not exist" not in message:
        raise CheckPending(f"ConsumerSitesKnown says {message!r}")
    return Evidence("the GridNetwork says what to fix", message)


def _east_ramp(least: int, most: int) -> tuple[Check, Check]:
    def mismatch(found: Overlay) -> str | None:
        shares = [candidate.ramp_percent for candidate in found.candidates if candidate.site == EAST]
        is_within = len(shares) == len(EAST_CLUSTERS) and all(least <= share <= most for share in shares)
        return checks.open_to_new(EAST)(found) if is_within else f"the ramps of {EAST} are at {shares}"

    return _at_edge(US, f"{EAST} ramps at {least} to {most}%", mismatch)


def _new_sessions_use(*sites: str) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        evidence = routing.send_sessions("sessions", [secrets.token_hex(4) for _ in range(60)])(run)
        if {WEST if each == WEST_CLUSTER else EAST for each in run.recall("sessions")} != set(sites):
            raise CheckPending(f"new sessions: {evidence.seen}")
        return Evidence(f"new sessions go to {' and '.join(sites)}", evidence.seen)

    return check


SCENARIO = Scenario(
    "residency",
    "Tenants and gateways stay in their regions and zones through outages, APIs and a lost GridSite.",
    (
        temporary.FIRST_STEP,
        Step(
            "Accept JWTs: the us-east edge serves an EU-only tenant from provider-west.",
            action=_accept_jwts,
            checks=(
                *(eventually(_gets(_ANYWHERE, 200, edge=edge), _WAIT_S) for edge in (EU, US)),
                _served_by(EAST),
                _gets(_EU_ONLY, 200),
                _served_by(WEST),
                _gets(_ANYWHERE, 401, lifetime_s=-600),
            ),
        ),
        Step(
            "Add an API in provider-west: it is neither in the EU nor inside the grid.",
            action=_add_api,
            checks=(
                *(eventually(_gets(_ANYWHERE, 200, edge=edge, model=_API), _WAIT_S) for edge in (EU, US)),
                _gets(_EU_ONLY, 503, model=_API),
                _gets(_NO_APIS, 503, model=_API),
                _gets(_NO_APIS, 200),
            ),
        ),
        Step(
            "Set sovereignty zones: the eu-west edge loses provider-east and the API.",
            action=_set_zones,
            checks=(*_eu_edge_has(WEST_CLUSTER), _gets(_ANYWHERE, 200, edge=EU), _served_by(WEST)),
        ),
        Step(
            "Drain provider-west: EU traffic is refused, and the rest is served.",
            action=actions.set_drain("all", _WEST_PROVIDER),
            checks=(
                *_eu_edge_has(),
                _gets(_ANYWHERE, 503, edge=EU),
                *_at_edge(US, "sim-west is closed", checks.closed_to_new(WEST, names=[WEST_CLUSTER])),
                _gets(_EU_ONLY, 503),
                _gets(_ANYWHERE, 200),
            ),
        ),
        Step(
            "Reopen provider-west.",
            action=actions.set_drain(None, _WEST_PROVIDER),
            checks=(
                *_eu_edge_has(WEST_CLUSTER),
                *_at_edge(US, "sim-west is open", checks.open_to_new(WEST, names=[WEST_CLUSTER])),
            ),
        ),
        Step(
            "Delete the eu-west edge's GridSite: it serves nothing.",
            action=_delete_site,
            checks=(*_eu_edge_has(), _gets(_ANYWHERE, 503, edge=EU), eventually(_names_the_site, _WAIT_S)),
        ),
        Step(
            "Drain provider-east.",
            action=actions.set_drain("all", *_EAST_PROVIDERS),
            checks=_at_edge(US, f"{EAST} is closed", checks.closed_to_all(EAST)),
        ),
        Step(
            "Reopen it with a failback ramp: new sessions return gradually.",
            action=_reopen_with_ramp,
            checks=(
                *_east_ramp(20, 70),
                _new_sessions_use(EAST, WEST),
                *_east_ramp(FULL_PERCENT, FULL_PERCENT),
                _new_sessions_use(EAST),
            ),
        ),
    ),
    cleanup=_restore,
    skip_reason=_skip_reason,
)
