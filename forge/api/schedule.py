"""Generate the reproducible sequence of random faults that `lab.fault.random` injects. No I/O."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final

from forge.app.faults.kinds import KINDS as REGISTRY
from forge.plan.faults.records import FaultMode
from praxis_frozen import Frozen

KINDS: Final = tuple(mode.value for mode in REGISTRY)

Target = str | Callable[[], object]
"""The target of a random fault: a name, or a function that returns one when the fault is due."""


class Round(Frozen):
    """One fault of a schedule, with the seconds for which it is held and for which the lab then rests.

    `settings` holds the keyword arguments for `Faults.inject`, such as the length of a delay.
    """

    kind: str
    target: Target
    settings: dict[str, Any]
    hold_s: float
    rest_s: float


def draw(
    seed: int, targets: Sequence[Target], kinds: Sequence[str], rounds: int, hold_s: float
) -> list[Round]:
    """Return a schedule of random faults that depends only on the arguments.

    It uses only `random()`, the one method whose results Python keeps the same across versions.
    """
    random = Random(seed).random  # noqa: S311 - it must repeat
    schedule = []
    for _ in range(rounds):
        kind = kinds[int(random() * len(kinds))]
        target = targets[int(random() * len(targets))]
        settings = REGISTRY[FaultMode(kind)].random_settings(random())
        schedule.append(Round(kind, target, settings, hold_s * (0.5 + random()), hold_s * random()))
    return schedule
