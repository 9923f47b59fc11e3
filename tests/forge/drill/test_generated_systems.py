"""A drill gives no wrong verdict on generated systems whose bugs are known."""

import json

import pytest

from tests.forge.attach.test_recovery import PYTHON, attached  # noqa: F401 - a fixture
from tests.forge.drill import generated_systems
from tests.forge.drill.generated_systems import SOURCE, draw_system
from tests.forge.kit.drilled import drill
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow


def assert_right_verdict(forge, system):
    output, _ = drill(forge, check=None, flags=system.flags)
    report = json.loads((forge.folder.parent / "drill-report/drill.json").read_text())
    struck = generated_systems.struck_callers(system, forge)
    assert generated_systems.wrong_verdicts(report, struck) == [], output
    if not struck:
        missed = [pair for pair in report["pairs"] if pair["outcome"] not in ("recovered", "not-tested")]
        assert {(pair["caller"], pair["dependency"]) for pair in missed} <= system.doubtful_pairs, output
        assert report["passed"] or missed, output
    return report


def drill_processes(folder, seed):
    system = draw_system(seed)
    spec = {"services": generated_systems.lab_services(system)}
    with embedded_lab(folder / "lab", spec, {"program.py": SOURCE}) as forge:
        forge("up")
        return assert_right_verdict(forge, system)


def test_a_worker_that_exits_gets_a_finding_and_not_only_a_doubt(tmp_path):
    (target,) = drill_processes(tmp_path, seed=1)["targets"]
    assert (target["outcome"], [one["service"] for one in target["findings"]]) == ("broken", ["mailer"])


@pytest.mark.long
@pytest.mark.parametrize("seed", some_of([0, *range(2, 40)]))
def test_processes(tmp_path, seed):
    drill_processes(tmp_path, seed)


@pytest.mark.long
@pytest.mark.docker
@pytest.mark.parametrize("seed", some_of(range(20)))
def test_a_compose_project(attached, seed):  # noqa: F811
    system = draw_system(seed)
    with attached(**generated_systems.compose_services(system, PYTHON)) as project:
        assert_right_verdict(project, system)
