"""grid-fleet stays a superset of grid-edge, and its alert rules pass promtool."""

import subprocess

import pytest
import yaml

from tests.e2e.kit.fleet_labs import FLEET, PROGRAMS, RULES
from tests.forge.kit.praxis_forge import Forge
from tests.kind.fixtures import expanded

EDGE = FLEET.parent / "grid-edge"


def read(path):
    return yaml.safe_load(path.read_text())


def test_the_clusters_are_those_of_grid_edge():
    fleet, edge = (expanded(lab / "forge.yaml")["spec"] for lab in (FLEET, EDGE))
    fleet = yaml.safe_load(yaml.safe_dump(fleet).replace("../grid-edge/", ""))
    for spec in (fleet, edge):
        del spec["stacks"]["edge-config"]
    for key in ("network", "certificates", "clusters", "stacks"):
        assert fleet[key] == edge[key]


def test_the_edge_runs_grid_edges_filters_and_a_quota():
    fleet, edge = (
        [
            one["filter"]
            for chain in read(lab / "configs/praxis-edge.yaml")["filter_chains"]
            for one in chain["filters"]
        ]
        for lab in (FLEET, EDGE)
    )
    fleet.remove("quota")
    assert fleet == edge


@pytest.mark.long
def test_doctor_names_the_missing_programs(tmp_path):
    forge = Forge(FLEET, {"PATH": str(tmp_path)})
    report = forge("doctor", "--runtime=embedded", f"--state-dir={tmp_path / 'state'}", check=None).stdout
    for program in PROGRAMS:
        assert f"install {program} with your package manager" in report


@pytest.mark.slow
@pytest.mark.needs("promtool")
def test_every_alert_fires_in_promtool():
    folder = FLEET / "monitoring"
    done = subprocess.run(
        ["promtool", "test", "rules", "rules_test.yaml"],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    rules = [rule for path in RULES for group in read(path)["groups"] for rule in group["rules"]]
    cases = [
        case for test in read(folder / "rules_test.yaml")["tests"] for case in test.get("alert_rule_test", ())
    ]
    assert {c["alertname"] for c in cases if c.get("exp_alerts")} == {
        r["alert"] for r in rules if "alert" in r
    }
