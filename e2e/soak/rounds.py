"""Generate the soak test's rounds. Each is a scenario that injects and restores one random fault.

Each round therefore has its own verdict on the background traffic.
"""

import itertools
import random
import time
from collections.abc import Iterator
from dataclasses import replace

from e2e.bounds import Bound
from e2e.lab.fleet import EDGES, STORE, edge_service
from e2e.lab.grid_lab import EAST, SIM_A, SIM_B, SIM_WEST, WEST
from e2e.runner.scenario import Check, Scenario, ScenarioContext, Step, eventually
from e2e.soak import memory
from e2e.steps import fleet

_HOLD_S = (0.5, 6.0)
_SIMULATORS = (SIM_A, SIM_B, SIM_WEST)


def soak(seed: int, minutes: float) -> Iterator[Scenario]:
    """Yield the soak test's one-fault scenarios for *minutes*, and then the memory check.

    The clock is read between scenarios, so run each one before taking the next.
    """
    started, deadline = time.time(), time.monotonic() + minutes * 60
    for scenario in rounds(seed):
        yield scenario
        if time.monotonic() >= deadline:
            break
    yield memory.scenario(spared_edge(seed), started)


def spared_edge(seed: int) -> str:
    """Return the edge that the soak test never kills or stops, since a restart would hide a memory leak."""
    return EDGES[seed % len(EDGES)]


def rounds(seed: int) -> Iterator[Scenario]:
    """Yield one-fault scenarios without end. Every kind of fault occurs once before any is repeated."""
    chance, numbers = random.Random(seed), itertools.count(1)  # noqa: S311 - it must be repeatable
    (other,) = set(EDGES) - {spared_edge(seed)}
    kinds = [
        *((how, (edge_service(other),)) for how in ("kill", "stop")),
        ("pause", tuple(map(edge_service, EDGES))),
        *((how, (STORE,)) for how in ("kill", "pause")),
        *((how, _SIMULATORS) for how in ("kill", "stop", "pause")),
        ("partition", (EAST, WEST)),
    ]
    while True:
        for how, targets in chance.sample(kinds, len(kinds)):
            target, hold_s = chance.choice(targets), round(chance.uniform(*_HOLD_S), 1)
            yield _round(next(numbers), how, target, hold_s)


def _round(number: int, how: str, target: str, hold_s: float) -> Scenario:
    edge = next((edge for edge in EDGES if edge_service(edge) == target), None)
    inject = Step(f"Inject `fault {how}`: the fleet notices.", action=fleet.fault(how, target))
    if edge is not None and how == "stop":
        steps = [Step("Drain the edge.", (fleet.leaves_rotation(edge),), fleet.drain(edge)), inject]
    else:
        steps = [replace(inject, checks=(fleet.leaves_rotation(edge) if edge else _noticed(how, target),))]

    def hold(run: ScenarioContext) -> None:
        run.cancel.wait(hold_s)

    return fleet.scenario(
        f"round_{number:03d}",
        f"{how} {target}",
        *steps,
        Step(f"Hold the fault for {hold_s} s.", action=hold),
        Step("Restore it: the fleet recovers.", (fleet.RECOVERS,), fleet.restore),
    )


def _noticed(how: str, target: str) -> Check:
    if target == STORE:
        return eventually(fleet.store_is(up=False), Bound.CONVERGENCE)
    return fleet.edges_avoid(target, Bound.ISOLATION if how == "partition" else Bound.CONVERGENCE)
