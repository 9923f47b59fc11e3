"""Another router as an arm, and the workloads that compare it."""

import asyncio
import sys

import pytest

from e2e.bench import prompts, router
from e2e.bench.command import choose
from e2e.bench.workloads import LONG_PROMPTS
from e2e.lab.grid_lab import LabUnavailable
from tests.kit import simulators

NAMED = {workload.name: workload for workload in LONG_PROMPTS}
GATEWAY = """
import json, os, sys
folder, port, *urls = sys.argv[1:]
with open(f"{folder}/edge.yaml", "w") as file:
    json.dump({"listen": f"127.0.0.1:{port}", "models": [{"name": "m", "servers": urls}]}, file)
os.execv(sys.executable, [sys.executable, "-m", "edge", "--config", file.name])
"""


@pytest.mark.slow
async def test_a_router_gets_its_port_and_servers_and_ends_with_the_run(tmp_path):
    words = (sys.executable, "-c", GATEWAY, str(tmp_path), "{port}", "{urls}")
    async with simulators.running(models=("m",)) as sim, asyncio.timeout(120):
        with router.running(words, "m", [f"127.0.0.1:{sim.port}"]) as started:
            while not await asyncio.to_thread(started.is_ready):  # noqa: ASYNC110 - another process
                await asyncio.sleep(0.1)
    assert sim.simulator.load.queries > 0
    assert started.process.returncode is not None


def test_a_router_that_exits_is_reported_with_its_output():
    with router.running(("sh", "-c", "echo unknown flag; exit 2"), "m", []) as started:
        started.process.wait()
        with pytest.raises(LabUnavailable, match="exited with 2: unknown flag"):
            started.is_ready()


@pytest.mark.parametrize(
    ("name", "per_second", "openings"), [("documents", 5, 70), ("inline", 5, 70), ("agents", 7, 3)]
)
def test_prompts_share_their_openings(name, per_second, openings):
    requests = prompts.generate(NAMED[name], 1).requests
    assert len(requests) / NAMED[name].seconds == pytest.approx(per_second, rel=0.25)
    assert len({request.messages[0][1][:1000] for request in requests}) == pytest.approx(openings, rel=0.03)


def test_three_edges_get_the_prompts_of_one():
    one, three = (prompts.generate(NAMED[name], 1).requests for name in ("agents", "agents-3"))
    assert [(each.at, each.messages) for each in one] == [(each.at, each.messages) for each in three]
    assert {each.edge for each in three} == {0, 1, 2}


def test_long_prompts_run_by_default_only_beside_a_router():
    plain, beside = (choose(None, "1", None, has_router=flag) for flag in (False, True))
    assert len(beside) == len(plain) + len(LONG_PROMPTS)
    assert all(batch[-1].arm == "router" for batch in beside)
