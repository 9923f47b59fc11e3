"""The `api_fallback` scenario: third-party APIs get requests only when no own model server is left.

Simulators play the APIs.
"""

import secrets
from collections.abc import Collection

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_CLUSTERS, MODEL, WEST, WEST_CLUSTER
from e2e.runner.scenario import (
    Action,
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
from e2e.steps.isolation import leaks

_SECRET = "api-credentials"  # noqa: S105  # its name; the provider gateway mounts it if it exists
_BEARER, _API_KEY = "bearer-api", "key-api"
_STRATEGIES = {_BEARER: "bearer_token", _API_KEY: "api_key"}
_API_CLUSTERS = [f"gateway-{EAST}-{name}" for name in _STRATEGIES]
_EAST_PROVIDERS = ((EAST, "sim-a"), (EAST, "sim-b"))
_WEST_SIM = f"{WEST}/grid-system/deployment/sim"
_WAIT_S = 45.0


def _add_apis(run: ScenarioContext) -> None:
    """Start two simulated third-party APIs in provider-east, and add them as providers.

    Each API has its own key, and serves the shared model and a model of its own name.
    """
    keys = run.memory["secrets"] = {name: secrets.token_hex(16) for name in _STRATEGIES}
    temporary.create(
        run, EAST, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": _SECRET}, "stringData": keys}
    )
    for name, flags in ((_BEARER, ()), (_API_KEY, ("--api-key-header=x-api-key",))):
        temporary.start_simulator(
            run, EAST, name, {"name": _SECRET, "key": name}, f"--models={MODEL},{name}", *flags
        )
    for name, strategy in _STRATEGIES.items():
        auth = {"strategy": strategy, "secretRef": {"namespace": "grid-system", "name": _SECRET, "key": name}}
        spec = {
            "providerKind": "openai",
            "backendKind": "api_provider",
            "auth": auth,
            "spending": {"unlimited": True},
        }
        temporary.add_provider(run, EAST, name, [MODEL, name], spec)


def _drain_east(mode: str | None) -> Action:
    def mark(run: ScenarioContext) -> None:
        run.mark("fault", f"{'drain' if mode else 'reopen'} sim-a, sim-b")

    return actions.in_order(mark, actions.set_drain(mode, *_EAST_PROVIDERS))


def _at_edge(claim: str, condition: checks.OverlayCondition) -> tuple[Check, Check]:
    return eventually(checks.overlay(claim, condition), Bound.RECOVERY), eventually(
        checks.edge_has_revision(), _WAIT_S
    )


def _sessions_use(name: str, clusters: Collection[str]) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        evidence = routing.send_sessions(name, [f"{name}-{n}" for n in range(6)])(run)
        if others := set(run.recall(name)) - set(clusters):
            raise CheckFailed(f"new sessions went to {', '.join(sorted(others))}")
        return evidence

    return check


def _apis_unused(run: ScenarioContext) -> Evidence:
    """Check that neither API has logged a request for the shared model.

    An earlier step found a request in each API's log, so an empty log means that it could not be read.
    """
    lines = []
    for name in _STRATEGIES:
        logged = run.lab.pod_log(EAST, f"app={name}", 3600)
        if not logged:
            raise CheckPending(f"the log of {name} cannot be read")
        lines += logged
    if count := sum(line.get("model") == MODEL for line in lines):
        raise CheckFailed(f"the APIs got {count} requests while owned capacity was open")
    return Evidence("no background request went to an API", f"{len(lines)} log lines")


def _reopen(run: ScenarioContext) -> None:
    """Undrain the east providers, wait for the edge to use them, and remove the simulated APIs."""
    actions.set_drain(None, *_EAST_PROVIDERS)(run)
    if "secrets" not in run.memory:
        return
    try:
        for check in _REOPENED:
            check(run)
    finally:
        temporary.remove_all(run)


_REOPENED = _at_edge("sim-a and sim-b are open", checks.open_to_new(EAST, names=EAST_CLUSTERS))
SCENARIO = Scenario(
    "api_fallback",
    "Third-party APIs get traffic only without owned capacity, each with its own credential.",
    (
        temporary.FIRST_STEP,
        Step(
            "Add two APIs in provider-east: one takes a bearer token, the other an API key.",
            action=_add_apis,
            checks=tuple(eventually(routing.answered_by(EAST, name, name), _WAIT_S) for name in _STRATEGIES),
        ),
        Step(
            "Drain the owned providers of provider-east: provider-west comes before the nearer APIs.",
            action=_drain_east("all"),
            checks=(
                *_at_edge("sim-a and sim-b are closed", checks.closed_to_new(EAST, names=EAST_CLUSTERS)),
                _sessions_use("remote", [WEST_CLUSTER]),
                eventually(_apis_unused, _WAIT_S),
            ),
        ),
        Step(
            "Stop the last owned provider: the APIs take over.",
            action=actions.fault("stop", _WEST_SIM),
            checks=(
                *_at_edge("provider-west is closed", checks.closed_to_new(WEST)),
                _sessions_use("fallback", _API_CLUSTERS),
            ),
        ),
        Step(
            "Restore the owned providers: new sessions return to them.",
            action=actions.in_order(_drain_east(None), actions.restore(_WEST_SIM)),
            checks=(*_REOPENED, _sessions_use("back", EAST_CLUSTERS)),
        ),
        Step(
            "No API credential is in a log, ConfigMap or status.",
            (
                routing.answered_by(EAST, _API_KEY, _API_KEY),
                eventually(leaks.no_secret_visible("request"), _WAIT_S),
            ),
        ),
    ),
    cleanup=_reopen,
    skip_reason=temporary.needs_topology,
)
