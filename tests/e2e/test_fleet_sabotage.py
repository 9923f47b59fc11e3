"""Break each guarantee of the fleet in turn and verify that the matching check fails."""

import re
import threading
import time
from dataclasses import replace

import pytest

from e2e.catalog import FLEET_SCENARIOS
from e2e.lab.grid_lab import EDGE, US
from e2e.runner.recorder import run_scenarios
from e2e.runner.scenario import Step
from e2e.runner.verdict import FLEET_TRAFFIC, TIMES
from e2e.soak import memory
from e2e.steps import actions, fleet
from tests.e2e.kit.fleet_labs import copied, needs_programs
from tests.e2e.kit.grid_labs import brought_up, run_one, substitute, transcript

CONFIG, HAPROXY = "configs/praxis-edge.yaml", "configs/haproxy/haproxy.cfg"
# Name -> scenario, start of the title of the check that must fail, its reason, and the edit before `up`.
SABOTAGES = {
    "no-health-check": ("edge_loss", "Kill", "us-east in rotation", (HAPROXY, "default-server check", "default-server")),
    "no-redispatch": ("edge_loss", FLEET_TRAFFIC, "x no response", (HAPROXY, r"(?s)retries 3(.*)inter 500ms", r"retries 0\1inter 3s")),
    "no-alert": ("edge_loss", "Prometheus", "no alert", ("configs/prometheus.yaml", "job_name: praxis-edge", "job_name: other")),
    "drain-ignored": ("rolling_restart", "Take", "eu-west, us-east in rotation", (HAPROXY, " +option httpchk.*\n", "")),
    "drain-cuts-streams": ("rolling_restart", "Stop the us-east", "a stream was cut", (HAPROXY, "rise 2", "rise 2 on-marked-down shutdown-sessions")),
    "no-shutdown-grace": ("rolling_restart", "Stop the us-east", "a stream was cut", (CONFIG, "shutdown_timeout_secs: 120", "shutdown_timeout_secs: 0")),
    "sessions-not-shared": ("shared_state", "A session from us-east", "sent it to gateway-provider-west", (CONFIG, "shared: true", "shared: false")),
    "quota-per-edge": ("shared_state", "The edges share", "expected 20 to 22", (CONFIG, "6379/0", "6379/${STORE_DB:-0}")),
    "keys-per-edge": ("one_service", "Create a key", "eu-west answers the key with 401", (CONFIG, "6379/0", "6379/${STORE_DB:-0}")),
    "spend-not-shared": ("one_service", "Spend its budget", "answered 503 after 0", ("forge.yaml", r'"\+@all"', '"+@all", "-zrangebyscore"')),
    "budget-not-inherited": ("one_service", "Remove all limits", "eu-west answered 200, expected 429", (CONFIG, "down_after_ms: 2000", r"\g<0>\n  own_defaults: [usd_per_month]")),
    "store-required": ("store_outage", FLEET_TRAFFIC, "503 quota_unavailable", (CONFIG, "on_store_failure: local", "on_store_failure: reject")),
    "store-stalls-requests": ("store_outage", TIMES, "request took", (CONFIG, r"timeout_ms: 1000\n  down_after_ms: 2000", r"timeout_ms: 9000\n  down_after_ms: 9000")),
    "no-failover": ("partition", FLEET_TRAFFIC, "503 upstream_connect_timeout", (CONFIG, "max_attempts: 3", "max_attempts: 1")),
    "no-timeout": ("hung_provider", TIMES, "hang took", (CONFIG, "first_byte_timeout_ms: 5000", "first_byte_timeout_ms: 120000")),
}  # fmt: skip
BY_NAME = {scenario.name: scenario for scenario in FLEET_SCENARIOS}
LEAK = """
import threading, time
def leak(kept=[]):
    while True:
        kept.append(b"x" * 2**20)
        time.sleep(1)
threading.Thread(target=leak, daemon=True).start()
"""


def test_every_scenario_has_a_sabotage_that_names_one_of_its_checks():
    assert {name for name, *_ in SABOTAGES.values()} == set(BY_NAME)
    for name, fails, *_ in SABOTAGES.values():
        titles = [FLEET_TRAFFIC, TIMES, *(step.title for step in BY_NAME[name].steps)]
        assert sum(title.startswith(fails) for title in titles) == 1, fails


@pytest.mark.long
@needs_programs
@pytest.mark.parametrize(("name", "fails", "reason", "edit"), SABOTAGES.values(), ids=SABOTAGES)
def test_a_broken_fleet_fails_for_the_right_reason(name, fails, reason, edit, tmp_path):
    config = copied(tmp_path)
    for path in config.parent.glob(edit[0]):
        substitute(path, *edit[1:])
    if "STORE_DB" in edit[2]:  # each edge gets a database of its own
        lists = "lists: {edges: [{name: us-east, db: 0}, {name: eu-west, db: 1}]}"
        substitute(config, "\nspec:\n", rf"\g<0>  {lists}\n")
        substitute(config, r"( +)STORE_DIR:", r'\1STORE_DB: "{{ edge.db }}"\n\g<0>')
    with brought_up(config, "embedded") as lab:
        scenario = BY_NAME[name]
        if name == "shared_state":  # its steps are independent, and one sabotage can fail several
            steps = [step for step in scenario.steps if step.title.startswith(fails)]
            scenario = replace(scenario, steps=(fleet.STEADY, *steps))
        if name != "rolling_restart":  # its cleanup ends its streams
            scenario = replace(scenario, cleanup=actions.in_order())
        (record,) = run_scenarios(lab, [scenario], lambda *_: None, threading.Event())
    faults = [done.fault for done in record.outcome.results if done.title.startswith(fails)]
    assert re.search(reason, "".join(faults)), transcript(record)


@pytest.mark.long
@needs_programs
def test_the_soak_notices_a_leak_and_a_restart_that_would_hide_it(tmp_path):
    config = copied(tmp_path)
    (config.parent / "leak").mkdir()
    (config.parent / "leak/sitecustomize.py").write_text(LEAK)
    substitute(config, r"( +)STORE_DIR:", r"\1PYTHONPATH: /leak\n\g<0>")
    substitute(config, r"( +)- .forge/secrets/store-password", r"\1- {source: leak, target: /leak}\n\g<0>")
    with brought_up(config, "embedded") as lab:
        since = time.time()
        run_one(lab, fleet.scenario("load", "", Step("Leak.", action=lambda run: run.cancel.wait(30))))
        assert "edge-us-east grew from" in transcript(run_one(lab, memory.scenario(US, since)))
        lab.forge("service", "restart", EDGE)
        assert "restarted during the soak" in transcript(run_one(lab, memory.scenario(US, since)))
