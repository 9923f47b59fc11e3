"""The parts that all outages of one drill share."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from forge.api.sender import Sender
from forge.drill import steady
from forge.drill.baseline import Baseline
from forge.drill.culprits import CulpritSearch
from forge.drill.meter import Meter
from forge.drill.steady import Flow
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import SLOW_RECOVERY_S, Judge, hold

POLL_S = 0.2


@dataclass(slots=True)
class Rig:
    """A system that has passed its baseline, with the means to load, observe and repair it.

    Attributes:
        note: Prints a line while the drill waits.
        timeout_s: The value of `--timeout`.
        flows: The baseline's steady flows, without those that have gone quiet since.
        completed: The services whose exit with 0 has already been reported.
        in_doubt: The callers that an earlier outage may have left broken.
    """

    rounds: Rounds
    judge: Judge
    sender: Sender
    meter: Meter
    baseline: Baseline
    search: CulpritSearch
    note: Callable[[str], None]
    timeout_s: float
    flows: dict[Flow, float] = field(init=False)
    completed: set[str] = field(default_factory=set)
    in_doubt: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.flows = dict(self.baseline.flows)

    def send_until(self, is_done: Callable[[], bool], on_delay: Callable[[], None] | None = None) -> str:
        """Send requests until *is_done* or the recovery time is up. Return why the system fails then, or "".

        *on_delay* is called once if that takes longer than a healthy system needs.
        """
        if is_done():
            return ""
        began = self.sender.resume()
        # It takes some seconds to see that a connection lasts, or that traffic is steady.
        while not is_done() and time.time() < began + self.judge.timing.recovery_s + steady.WINDOW:
            if on_delay and time.time() >= began + SLOW_RECOVERY_S:
                on_delay()
                on_delay = None
            hold(POLL_S)
        return self.judge.await_working(since=began)

    def quiet_flows(self, flows: Mapping[Flow, float], since: float) -> list[Flow]:
        return steady.quiet_flows(flows, steady.rates(self.meter.since(since), self.baseline.graph))
