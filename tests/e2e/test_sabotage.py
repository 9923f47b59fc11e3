"""Break each guarantee of the lab in turn and verify that the matching check fails."""

import hashlib
import re
import threading
from dataclasses import dataclass, field, replace

import pytest

from e2e.lab.grid_lab import CONTROL, EAST, EAST_B, EDGE, EU, SYNC, WEST
from e2e.lab.http_client import send
from e2e.lab.kube import APPS, CORE
from e2e.main import SCENARIOS
from e2e.runner.recorder import run_scenarios
from e2e.runner.scenario import Action, CheckPending, Evidence, eventually
from e2e.runner.verdict import TIMES, TRAFFIC
from e2e.steps import actions, checks
from tests.e2e.kit.grid_labs import brought_up, copied, substitute, transcript

EDGE_CONFIG, PROVIDER_CONFIG = "configs/praxis-edge.yaml", "configs/praxis-provider.yaml"
NO_AFFINITY = (EDGE_CONFIG, r"( +)algorithm: rendezvous", r"\1enabled: false")
WRONG_KEY_HASH = hashlib.sha256(b"not-a-key").hexdigest()


@dataclass(frozen=True)
class Sabotage:
    """The check whose title starts with *fails* must fail with a message that matches *reason*.

    edit: (file, pattern, replacement), applied before `up`. before: (start of a step's title, action).
    """

    scenario: str
    fails: str
    reason: str
    edit: tuple[str, str, str] | None = None
    before: tuple[str, Action] | None = None
    bounds: dict[str, float] = field(default_factory=dict)


def forge(*arguments):
    return lambda run: run.lab.forge(*arguments)


def patch(cluster, path, change):
    return lambda run: run.lab.kube(cluster).merge(path, change)


def stop_operator(cluster):
    return forge("fault", "kill", f"{cluster}/grid-system/deployment/grid-operator")


def leak_api_key(run):
    patch(WEST, f"{CORE}/configmaps/provider-gateway", {"data": {"note": run.lab.api_key()}})(run)


def leak_api_key_at_the_other_edge(run):
    """The access log has each request's path."""
    send(run.lab.public(EU), "GET", f"/{run.lab.api_key()}")
    eventually(logged_at_the_other_edge, 30)(run)


def logged_at_the_other_edge(run):
    if run.lab.api_key() not in str(run.lab.log(f"grid-edge-{EU}")):
        raise CheckPending("the request is not in the log yet")
    return Evidence("the request is logged", "")


def drop_west(run):
    actions.set_drain("all", (WEST, "sim-west"))(run)
    eventually(checks.overlay("west is dropped", checks.closed_to_all(WEST)), 60)(run)


def drop_sim_b(run):
    actions.set_drain("all", (EAST, "sim-b"))(run)
    eventually(checks.overlay("sim-b is closed", checks.closed_to_new(EAST, names=(EAST_B,))), 60)(run)
    eventually(checks.edge_has_revision(), 60)(run)


def end_loss(run):
    run.lab.api.fault.restore(*(fault.name for fault in run.lab.api.fault.active() if fault.mode == "loss"))


def ignore_overlay_age(run):
    config = run.lab.state / "runtime/edge-config/praxis.yaml"
    substitute(config, r"not_ready_after_seconds: \d+", "not_ready_after_seconds: 3600")


ROLLOUT = {"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}}}
SAMPLE = {
    "drain-drops-sessions": Sabotage("drain", "Drain with existingOnly", "sent it to gateway-provider-west", NO_AFFINITY),
}  # fmt: skip
OTHERS = {
    "slow-reload": Sabotage("drain", TIMES, "propagation took", (EDGE_CONFIG, r"debounce_ms: \d+", "debounce_ms: 3200")),
    "model-without-auth": Sabotage("boundary", "The model server gets", "client key: got 200", ("manifests/sim.yaml", r", --bearer-file=[\w/]+", "")),
    "no-new-overlay": Sabotage("failover", "6.", "still open", before=("5.", stop_operator(CONTROL))),
    "no-overlay-sync": Sabotage("failover", "7.", "overlay-sync", before=("5.", forge("fault", "stop", SYNC))),
    "edge-restarted": Sabotage("failover", "10.", rf"^{EDGE}: \w+ \S+ -> ", before=("10.", forge("service", "restart", EDGE))),
    "gateway-redeployed": Sabotage("failover", "11.", "provider-gateway", before=("11.", patch(EAST, f"{APPS}/deployments/provider-gateway", ROLLOUT))),
    "region-stays-closed": Sabotage("loss", "Restore them", "not open", before=("Restore them", actions.set_drain("all", (EAST, "sim-a"))), bounds={"recovery": 15}),
    "slow-model": Sabotage("location", TIMES, "request took", ("manifests/sim.yaml", r"args: \[", "args: [--ttft-ms=6500, ")),
    "wrong-region": Sabotage("location", "Both edges", "provider-east comes first", ("forge.yaml", r"eu-west(\s+)zone: eu-west-3", r"us-east\1zone: us-east-3")),
    "no-affinity": Sabotage("affinity", "Each session", "wrong provider", NO_AFFINITY),
    "one-provider-unused": Sabotage("affinity", "Sessions spread", "went to gateway-provider-east-a,", before=("Sessions spread", drop_sim_b)),
    "bindings-expire": Sabotage("affinity", "Restore the provider", "east-a -> gateway-provider-east-b", (EDGE_CONFIG, "algorithm: rendezvous", "ttl_secs: 1")),
    "no-retries": Sabotage("loss", TRAFFIC, r"requests failed: \d+ x 503", (EDGE_CONFIG, r"max_attempts: \d+", "max_attempts: 1")),
    "drain-ignored": Sabotage("drain", "Drain with all", "is existing_only", before=("Drain with all", stop_operator(CONTROL))),
    "foreign-overlay": Sabotage("last_good", "The edge rejects another network", "expected scope_mismatch", (EDGE_CONFIG, r" +network: production\n", "")),
    "file-not-repaired": Sabotage("last_good", "The edge rejects an empty", "differs from the ConfigMap", before=("The edge rejects an empty", forge("fault", "stop", SYNC))),
    "configmap-not-repaired": Sabotage("last_good", "The operator repairs", "still corrupted", before=("The operator repairs", stop_operator(CONTROL))),
    "no-successor": Sabotage("operator_restart", "Force-delete", "no other operator", ("clusters.yaml", "operators: 2", "operators: 1"), ("Force-delete", patch(CONTROL, f"{CORE}/configmaps/grid-operator-env", {"data": {"GRID_LEASE_S": "invalid"}}))),
    "route-dropped": Sabotage("operator_restart", "The new leader renews", "changed gateway-provider-west", before=("The new leader renews", drop_west)),
    "stale-overlay-refused": Sabotage("control_plane_outage", "Once the overlay is stale", "dropped its overlay", (EDGE_CONFIG, r"( +)hard_expiry: serve", r"\1hard_expiry: reject\n\1expires_after_seconds: 12")),
    "ready-too-long": Sabotage("control_plane_outage", TIMES, "unready took", ("manifests/network-control.yaml", r"maxAge: \w+", "maxAge: 22s"), ("Start streaming", ignore_overlay_age)),
    "streams-cut": Sabotage("control_plane_outage", "No stream", "a stream was cut", (EDGE_CONFIG, " read_timeout_ms: 120000", " total_timeout_ms: 2000")),
    "peer-never-heard": Sabotage("control_plane_outage", "Start edge-control", "state of gateway-provider-west", before=("Start edge-control", stop_operator(WEST)), bounds={"rejoin": 25}),
    "unknown-model-forbidden": Sabotage("boundary", "A request for an unknown", "status 403", (EDGE_CONFIG, r'demo: \["\*"\]', "demo: [shared-model]")),
    "model-published": Sabotage("boundary", "Model servers are not", "LoadBalancer Service sim", ("manifests/sim.yaml", r"  selector: \{app", r"  type: LoadBalancer\n\g<0>")),
    "stranger-trusted": Sabotage("boundary", "Provider gateways", "another organization: got", (PROVIDER_CONFIG, r"( +)trusted_peers:\n", r"\g<0>\1  - {organization: somebody-else}\n")),
    "secret-leaked": Sabotage("boundary", "No secret", "demo-api-key is visible in provider-west ConfigMap", before=("No secret", leak_api_key)),
    "secret-leaked-at-the-other-edge": Sabotage("boundary", "No secret", "demo-api-key is visible in log of grid-edge-eu-west", before=("No secret", leak_api_key_at_the_other_edge)),
    "topology-not-synced": Sabotage("site_join", "Without its", "still has gateway-provider-west", before=("Without its", forge("fault", "stop", SYNC))),
    "api-secret-not-mounted": Sabotage("api_fallback", "Add two APIs", "status 503", ("manifests/provider-gateway.yaml", "secretName: api-credentials", "secretName: other")),
    "zones-ignored": Sabotage("residency", "Set sovereignty", "it has gateway-provider-east", before=("Set sovereignty", stop_operator(CONTROL))),
    "revocation-ignored": Sabotage("trust", "Revoke", "provider-west is Active", before=("Revoke", stop_operator(CONTROL))),
    "site-flaps": Sabotage("slow_links", "No site", "a site flapped", before=("Keep that up", forge("fault", "partition", WEST, "--for=25s"))),
    "links-lose-nothing": Sabotage("slow_links", "Keep that up", "not lossy", before=("Keep that up", end_loss)),
    "workload-not-trusted": Sabotage("workload_ingress", "Deploy", "no request succeeded", (PROVIDER_CONFIG, r" +- \{name: workload.*\n", "")),
    "wrong-key-accepted": Sabotage("boundary", "The edge rejects", "status 200, expected 401", ("configs/api-keys.json", r"\[", f'[{{"sha256": "{WRONG_KEY_HASH}", "tenant": "demo"}}, ')),
}  # fmt: skip


def sabotaged_scenario(sabotage):
    """Add the sabotage's action to its scenario. The lab is thrown away, so nothing is undone."""
    scenario = next(s for s in SCENARIOS if s.name == sabotage.scenario)
    steps = list(scenario.steps)
    if sabotage.before:
        title, action = sabotage.before
        (index,) = (i for i, step in enumerate(steps) if step.title.startswith(title))
        steps[index] = replace(steps[index], action=actions.in_order(action, steps[index].action))
    return replace(scenario, steps=tuple(steps), cleanup=actions.in_order())


def test_every_scenario_has_a_sabotage_that_names_one_of_its_checks():
    sabotages = (SAMPLE | OTHERS).values()
    assert {sabotage.scenario for sabotage in sabotages} == {scenario.name for scenario in SCENARIOS}
    for sabotage in sabotages:
        titles = [TRAFFIC, TIMES, *(step.title for step in sabotaged_scenario(sabotage).steps)]
        assert sum(title.startswith(sabotage.fails) for title in titles) == 1, sabotage


@pytest.mark.parametrize(
    "sabotage",
    [
        *(pytest.param(sabotage, id=name, marks=pytest.mark.slow) for name, sabotage in SAMPLE.items()),
        *(pytest.param(sabotage, id=name, marks=pytest.mark.long) for name, sabotage in OTHERS.items()),
    ],
)
def test_a_broken_lab_fails_for_the_right_reason(sabotage, tmp_path):
    config = copied(tmp_path)
    if sabotage.edit:
        name, pattern, replacement = sabotage.edit
        substitute(config.parent / name, pattern, replacement)
    with brought_up(config, "embedded") as lab:
        scenario = sabotaged_scenario(sabotage)
        (record,) = run_scenarios(lab, [scenario], lambda *_: None, threading.Event(), sabotage.bounds)
    (tmp_path / "transcript.txt").write_text(transcript(record))
    faults = [done.fault for done in record.outcome.results if done.title.startswith(sabotage.fails)]
    assert re.search(sabotage.reason, "".join(faults)), transcript(record)
    assert not record.outcome.ok
