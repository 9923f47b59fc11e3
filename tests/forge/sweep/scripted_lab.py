"""A lab of two replicas behind a proxy, with its traffic and its resets, on a virtual clock."""

import math
from contextlib import contextmanager
from dataclasses import dataclass
from types import SimpleNamespace

from forge.api import FaultSpan, Request
from forge.api.evidence import Recording
from forge.api.observations import NOTE, TimelineEvent
from forge.app.systems.base import OWN_LAB
from forge.fault_run import waits
from forge.fault_run.reset import LabFacts, LabSurvey
from forge.plan.reports.status import Health
from forge.plan.values import Key, Observed, Phase
from forge.spec.services import Service
from forge.sweep import run

SECRET = "hunter22"
TIMING = waits.Timing(hold_s=4, rest_s=2, recovery_s=6, rate=4)


def status_row(unhealthy="", phase=Phase.RUNNING, kind="service", **observed):
    key = Key(kind, "a")
    health = Health.UNHEALTHY if unhealthy else Health.HEALTHY
    live = Observed(key, None, None, phase, **observed)
    return SimpleNamespace(
        key=key, health=health, health_detail=unhealthy, is_not_listening=False, live=live, workloads=()
    )


@dataclass(frozen=True)
class Effect:
    """What one fault does.

    Attributes:
        outage_s: How long requests fail, from `delay_s` after its injection.
        status: The service's row after the restore, which lasts for `status_s`.
        refusal, restore_error: What its injection and its restore raise.
    """

    outage_s: float = 0
    delay_s: float = 0
    status: object = None
    status_s: float = math.inf
    refusal: Exception | None = None
    restore_error: Exception | None = None
    note: str = ""


class VirtualTraffic:
    """The clock and the sender. Requests are sent while somebody sleeps."""

    def __init__(self):
        self.now = 100.0
        self.outage = (0, 0)
        self.requests = []
        self.spans = []
        self.events = []
        self._due_at = self.now

    def time(self):
        return self.now

    monotonic = time

    def sleep(self, seconds):
        self.now += seconds
        assert self.now < 1000, "the sweep never ends"
        while self._due_at is not None and self._due_at < self.now:
            fails = self.outage[0] <= self._due_at < self.outage[1]
            self.requests.append(Request(self._due_at, 0.01, "refused" if fails else "", SECRET))
            self._due_at += 1 / TIMING.rate

    def fail_for(self, seconds, delay_s=0):
        self.outage = (self.now + delay_s, self.now + delay_s + seconds)

    def pause(self):
        self._due_at = None

    def resume(self):
        self._due_at = self.now
        return self.now

    def requests_since(self, began):
        return [request for request in self.requests if request.at >= began]

    def recording_since(self, began):
        spans = [span for span in self.spans if span.at >= began]
        return Recording(self.requests_since(began), began, self.now, TIMING.rate, spans, self.events)


class ScriptedLab:
    """Both the `Lab` and the `Rounds` of a sweep. Each fault has the next of `effects`."""

    system = OWN_LAB
    command = "sweep"

    def __init__(self, monkeypatch):
        self.lab = self.fault = self
        self.traffic = VirtualTraffic()
        self.facts = LabFacts([Service(name=name, image="app") for name in "ab"])
        self.survey = LabSurvey()
        self.located = SimpleNamespace(store=SimpleNamespace(read=lambda: None))
        self.effects = []
        self.row = status_row()
        self.completed = set()
        self.unfinished = set()
        self.after_reset = lambda: None
        self.reset_at = []
        self.kept_logs = []
        self.restarts = []
        self.well_at = math.inf
        self.listens_at = 0.0
        monkeypatch.setenv("FORGE_MIN_UPTIME", "4")
        for module in (run, waits):
            monkeypatch.setattr(module, "time", self.traffic)
            monkeypatch.setattr(module, "sender_of", lambda traffic: traffic)
            monkeypatch.setattr(module, "recording_since", VirtualTraffic.recording_since)
        monkeypatch.setattr(waits, "in_background", _at_once)
        self.progress = []
        self.sweep = run.Sweep(self, self.traffic, TIMING, self.progress.append, "proxy")

    def inject(self, fault, target, **settings):
        self.settings = settings
        effect = self.effects.pop(0)
        if effect.refusal:
            raise effect.refusal
        return self._held(target, effect)

    @contextmanager
    def _held(self, target, effect):
        traffic = self.traffic
        began = traffic.now
        traffic.fail_for(effect.outage_s, effect.delay_s)
        if effect.note:
            traffic.events.append(TimelineEvent(began, NOTE, effect.note))
        yield
        traffic.spans.append(FaultSpan(target, target, began, began, traffic.now, traffic.now))
        self.row = effect.status or self.row
        self.well_at = traffic.now + effect.status_s
        if effect.restore_error:
            raise effect.restore_error

    def reset(self):
        self.reset_at.append(self.traffic.now)
        self.traffic.fail_for(0)
        self.row = status_row()
        self.after_reset()

    def status(self):
        if self.traffic.now >= self.well_at:
            self.row = status_row()
        return SimpleNamespace(rows=[status_row(kind="network", phase=Phase.FAILED), self.row])

    def masker(self):
        return lambda text: text.replace(SECRET, "***")

    def spec(self):
        return self.facts

    def services_in(self, phase):
        return self.completed if phase is Phase.COMPLETED else set()

    def await_jobs(self, timeout_s):
        return self.unfinished

    def logs_since(self, *_):
        return {}

    def active(self):
        return ()

    def has_lost_a_server(self):
        return self.row.live.phase is Phase.FAILED

    def not_listening(self, names):
        return list(names) if self.traffic.now < self.listens_at else []

    def policy_restarts(self):
        return self.restarts

    def keep_logs(self, name, target):
        self.kept_logs.append(name)

    def _ignore(self, *_):
        pass

    look_again = expect_crash = name_next_fault = _ignore


def _at_once(function):
    result = function()
    return SimpleNamespace(result=lambda: result)
