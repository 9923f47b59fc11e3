"""No assertion passes on a history that breaks its sentence, over toy systems whose behaviour is known.

A seed picks a system, a fault schedule, a rate and the flaws of the test. The run takes virtual time, and
reaches the verdicts as a real one does: as requests and an activity log.
"""

import math
from collections import Counter
from dataclasses import dataclass
from random import Random

import pytest

from forge.api import Request, TimelineEvent, verdicts
from forge.api.evidence import Recording
from forge.api.spans import spans_from_log
from forge.state.activity import Activity
from tests.kit.repeats import some_of

TIMEOUT_S = 5.0
SYSTEMS = ("unaffected", "fails over", "fails over", "refuses", "hangs", "alternates")
FLAWS = ("", "", "", "", "", "always broken", "broken on errors", "slow sender", "few slots", "crash")


@dataclass(frozen=True)
class Outage:
    """A fault as it really was. It acts from `hits` to `lifts`, within its injection and its restore."""

    name: str
    system: str
    failover_s: float
    at: float
    hits: float
    injected: float
    restoring: float
    lifts: float
    restored: float


class World:
    def __init__(self, seed):
        self.random = Random(seed)
        self.rate = self.random.choice([0.05, 0.5, 5, 10, 20])
        self.flaw = self.random.choice(FLAWS)
        self.grace_s = self.random.choice([None, 0.5, 3, 8, 60])
        self.latency_s = self.random.choice([0.005, 0.05, 0.4])
        self.outages = self.schedule()
        self.ended = max([3, *(outage.restored for outage in self.outages)]) + self.random.choice([0, 1, 12])
        self.requests = self.send()

    def schedule(self):
        """Faults follow each other, overlap or nest. One command at a time holds the lab's lock."""
        pending = [f"service/{name}" for name in "abc"[: self.random.choice([0, 1, 1, 1, 2, 3])]]
        injected = {}
        outages = []
        now = self.random.uniform(0.1, 2)
        while pending or injected:
            took_s = self.random.uniform(0.01, 1)
            times = (now, now + took_s * self.random.random(), now + took_s)
            if pending and (not injected or self.random.random() < 0.5):
                injected[pending.pop()] = times
            else:
                name = self.random.choice(sorted(injected))
                behaviour = (self.random.choice(SYSTEMS), self.random.choice([0.2, 2, 6]))
                outages.append(Outage(name, *behaviour, *injected.pop(name), *times))
            now += took_s + self.random.choice([0.001, 0.3, 2, 5, 10])
        return outages

    def send(self):
        pause_s = (3 if self.flaw == "slow sender" else 1) / self.rate
        requests = []
        for number in range(math.floor(self.ended / pause_s) + 1):
            took_s, error = self.answer(number * pause_s, number)
            if self.flaw == "always broken" or (error and self.flaw == "broken on errors"):
                error = "NameError"
            if self.flaw == "few slots" and number % 2:
                took_s, error = 0, "not sent"
            requests.append(Request(number * pause_s, took_s, error))
        return requests

    def answer(self, at, number):
        took_s = self.latency_s
        for outage in self.outages:
            if not outage.hits <= at < outage.lifts:
                continue
            is_failing_over = outage.system == "fails over" and at < outage.hits + outage.failover_s
            if (
                is_failing_over
                or outage.system == "refuses"
                or (outage.system == "alternates" and number % 2)
            ):
                return 0.001, "ConnectionRefusedError"
            if outage.system == "hangs":
                took_s = max(took_s, outage.lifts - at + self.latency_s)
        return (TIMEOUT_S, "timed out") if took_s > TIMEOUT_S else (took_s, "")

    def recording(self):
        log = []
        for outage in self.outages:
            log.append(Activity(outage.at, "fault", outage.name, text=f"fault kill {outage.name}"))
            log.append(Activity(outage.injected, "injected", outage.name))
            log.append(Activity(outage.restoring, "begin", "restore"))
            log.append(Activity(outage.restored, "restore", outage.name))
            log.append(Activity(outage.restored, "end"))
        spans = spans_from_log(sorted(log, key=lambda entry: entry.at))
        crashes = [TimelineEvent(self.ended + 1, "crash", "x exited", self.ended + 1)] * (
            self.flaw == "crash"
        )
        return Recording(self.requests, 0, self.ended, self.rate, spans, crashes)

    def met(self, outage):
        return [r for r in self.requests if r.was_sent and outage.hits <= r.at < outage.lifts]

    def require_evidence(self):
        assert self.flaw != "crash"
        assert all(request.error != "NameError" for request in self.requests)
        assert all(self.met(outage) for outage in self.outages)
        sent = sum(request.was_sent for request in self.requests)
        assert sent >= 0.8 * math.floor((self.ended - 0.5) * self.rate)

    def require_allowed(self, *, whole_fault):
        for request in (request for request in self.requests if not request.ok):
            windows = [(o.at, o.restored if whole_fault else o.injected) for o in self.outages]
            windows += [(o.restoring, o.restored) for o in self.outages]
            assert whole_fault or self.grace_s is not None
            assert any(a <= request.ended_at and request.at <= b + (self.grace_s or 0) for a, b in windows)
        assert self.requests[-1].ok


def check(seed, passed):
    world = World(seed)
    recording = world.recording()
    if not verdicts.failures(recording, world.grace_s, lambda: str):
        passed["failover"] += bool(world.outages)
        world.require_evidence()
        world.require_allowed(whole_fault=False)
        for outage in world.outages:
            assert outage.system not in ("refuses", "hangs")
            assert outage.system != "fails over" or outage.hits + outage.failover_s < outage.restoring
            failed = [r for r in world.met(outage) if not r.ok and r.ended_at < outage.restoring]
            if outage.system == "alternates" and failed:
                assert outage.injected + world.grace_s < outage.restoring
    if not verdicts.failures(recording, world.grace_s, lambda: str, on_restore=True):
        passed["restore"] += 1
        world.require_evidence()
        world.require_allowed(whole_fault=True)
    if not verdicts.slowness(recording, 0.5, 100):
        passed["latency"] += 1
        world.require_evidence()
        assert max(request.took_s for request in world.requests) <= 0.5
        assert sum(request.ok for request in world.requests) > len(world.requests) / 2
        assert all(outage.system != "refuses" for outage in world.outages)
    for outage in world.outages:
        during = [r for r in world.requests if outage.injected <= r.at < outage.restoring]
        part = Recording(
            during, outage.injected, outage.restoring, world.rate, recording.spans, recording.events
        )
        if not verdicts.successes(part):
            passed["no success"] += 1
            assert world.flaw != "crash"
            assert {r.error for r in during if r.was_sent} <= {"ConnectionRefusedError", "timed out"}
            assert sum(r.was_sent for r in during) >= 0.8 * len(during) > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [range(1500), pytest.param(some_of(range(1500, 40_000)), marks=pytest.mark.long)]
)
def test_no_assertion_passes_without_its_evidence(seeds):
    passed = Counter()
    for seed in seeds:
        try:
            check(seed, passed)
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
    assert min(passed[kind] for kind in ("failover", "restore", "latency", "no success")) >= 20, passed


def test_a_real_failover_passes_if_the_fault_is_held():
    judged = 0
    for seed in range(3000):
        world = World(seed)
        if world.flaw or world.rate < 5 or len(world.outages) != 1 or world.grace_s is None:
            continue
        (outage,) = world.outages
        is_held = outage.restoring - outage.injected > outage.failover_s + 1
        if outage.system == "fails over" and outage.failover_s < world.grace_s and is_held:
            assert verdicts.failures(world.recording(), world.grace_s, lambda: str) == "", seed
            judged += 1
    assert judged >= 20
