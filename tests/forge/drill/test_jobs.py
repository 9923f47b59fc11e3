"""Which exits with 0 may be the end of a job."""

import pytest

from forge.drill.jobs import possible_jobs
from forge.fault_run.callers import CallGraph, Part
from forge.plan.faults.calls import Call

GRAPH = CallGraph(
    {name: Part(name, name) for name in ("db", "web", "seed", "backup")},
    frozenset({Call("web", "db", 5432), Call("seed", "db", 5432)}),
    listeners=frozenset({"db", "web"}),
)


@pytest.mark.parametrize(
    ("name", "exited_at", "may_be_a_job"),
    [
        pytest.param("seed", 9, True, id="before the refusal"),
        pytest.param("seed", 12, False, id="during the refusal"),
        pytest.param("seed", 16, True, id="after the refusal"),
        pytest.param("backup", 12, True, id="it does not call the target"),
        pytest.param("web", 16, False, id="it listens"),
    ],
)
def test_an_exit_with_zero(name, exited_at, may_be_a_job):
    assert possible_jobs({name: exited_at}, GRAPH, "db", (10, 15)) == ([name] if may_be_a_job else [])
