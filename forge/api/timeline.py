"""Collect the faults, crashes, traffic and measured times of a test."""

import math
import sys
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from forge.api import evidence
from forge.api.addresses import Addresses
from forge.api.bounds import MeasuredTime
from forge.api.observations import CRASH, NOTE, FaultSpan, Request, TimelineEvent
from forge.api.runner import Runner
from forge.api.spans import spans_from_log
from forge.api.traffic import Traffic, sender_of
from forge.app.faults import checks
from forge.app.faults.entrances import OwnConnections
from forge.app.faults.inject import active_faults
from forge.app.faults.sent_data import SendWatch
from forge.app.faults.socket_table import Endpoint, endpoints_since, read_socket_table
from forge.app.outsiders import OutsiderWatch
from forge.app.run_options import RunOptions
from forge.app.services import service_runs
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.faults.records import Fault
from forge.plan.readiness.crashes import ServiceRun, crashes, deaths, unexplained_exits
from forge.plan.resources import ServiceTarget
from forge.render import details
from forge.state.activity import INJECTED, Activity, ActivityLog, describe
from forge.state.lock import current_holder
from forge.threads import in_background

_KEPT_FILES = 100
_LAST_LOOK_S = 0.2
_LOOK_AT_COUNTERS_S = 1.0
"""How many seconds before a fault that must hit something expires it is inspected.

Reading its counters takes longer than other checks, and must end before the restore begins.
"""


@dataclass
class Timeline:
    """The record of one test's faults, crashes, traffic and waits, since its Lab object was opened.

    The lists are in order of completion.

    Attributes:
        may_crash: The services whose crash the test expects.
        forwards: For each local address that `Lab.forward` has opened, the Service behind it.
        opening: HTML with which the report begins.
        fault_names: Pairs of a time and the name that the report shows for the faults from then on.
    """

    runner: Runner
    started: float = field(default_factory=time.time)
    events: list[TimelineEvent] = field(default_factory=list)
    traffic: list[Traffic] = field(default_factory=list)
    measured: list[MeasuredTime] = field(default_factory=list)
    logs: dict[str, object] = field(default_factory=dict, repr=False)
    may_crash: set[str] = field(default_factory=set)
    forwards: dict[Endpoint, ServiceTarget] = field(default_factory=dict)
    opening: str = ""
    fault_names: list[tuple[float, str]] = field(default_factory=list)
    _activity: dict[Activity, None] = field(default_factory=dict, repr=False)
    _lapses: dict[tuple[str, float], str] = field(default_factory=dict)
    _idle: dict[tuple[str, float], str] = field(default_factory=dict)
    _watches: dict[str, SendWatch] = field(default_factory=dict, repr=False)
    _spared: dict[tuple[str, float], str] = field(default_factory=dict, repr=False)
    _bypassed: set[tuple[str, float]] = field(default_factory=set, repr=False)
    _runs: dict[str, ServiceRun] | None = None
    _inspected_at: float = 0.0
    _read_at: float = 0.0
    _lock: threading.RLock = field(default_factory=threading.RLock, repr=False)

    def fault_name(self, at: float) -> str:
        """Return the name that `fault_names` gives the faults at this time, or an empty string."""
        return next((name for since, name in reversed(self.fault_names) if since <= at), "")

    def keep_logs(self, files: dict[str, object]) -> None:
        """Keep the log files of pods that a fault is about to remove, for the report. The newest 100 stay."""
        self.logs = dict([*self.logs.items(), *files.items()][-_KEPT_FILES:])

    @contextmanager
    def span(self, lane: str, text: str) -> Iterator[None]:
        """Record the `with` block as a timeline event with its duration, unless it raises."""
        at = time.time()
        yield
        self.events.append(TimelineEvent(at, lane, text, time.time() - at))

    def settle(self, since: float) -> None:
        """Give each running traffic a few seconds to send calls into the faults begun at *since*."""
        running = [traffic for traffic in self.traffic if traffic.is_running]
        waits = [in_background(partial(sender_of(traffic).settle, since)) for traffic in running]
        for wait in waits:
            wait.result()

    def undisturbed(self, since: float = 0.0) -> str:
        """Return a warning if no call of any traffic failed or slowed down during the faults, or else "".

        Only the faults that began at the Unix time *since* or later count.
        """
        requests: list[Request] = []
        for traffic in self.traffic:
            requests += traffic.requests
        return evidence.undisturbed(requests, [span for span in self.faults() if span.at >= since])

    def warn(self, text: str) -> None:
        """Log a warning, unless it is empty."""
        if text:
            self.runner.note(WarningNote(text))

    def faults(self) -> list[FaultSpan]:
        """Return the span of each fault that was active during this timeline, whoever injected it."""
        with self._lock:
            self._read_activity()
            spans = [span for span in spans_from_log(self._activity) if span.ended_at >= self.started]
            return [self._with_findings(span) for span in spans]

    def _with_findings(self, span: FaultSpan) -> FaultSpan:
        key = (span.name, span.at)
        spared = self._spared.get(key, "")
        if spared and self._has_failure_between(span.at, span.ended_at):
            spared = ""
        lapse = self._lapses.get(key, "")
        return replace(span, lapse=lapse, idle=self._idle.get(key, ""), spared_client=spared)

    def watch_connections(self, faults: Collection[Fault]) -> None:
        """Record this machine's connections as faults begin, to identify those made during them."""
        watch = SendWatch()
        with self._lock:
            self._watches.update(dict.fromkeys((fault.name for fault in faults), watch))

    @contextmanager
    def connecting_for_forge(self) -> Iterator[None]:
        """Keep the connections that begin during the block from counting as the test's own."""
        with ExitStack() as stack:
            if self._watches and not self._has_traffic_since(time.time()):
                active = {fault.name for fault in active_faults(self.runner.lab) if not fault.has_named_peers}
                for watch in {watch for name, watch in dict(self._watches).items() if name in active}:
                    stack.enter_context(watch.looking_away())
            yield

    def _own_connections(self, fault_name: str) -> OwnConnections:
        watch = self._watches.get(fault_name)
        endpoints = endpoints_since(watch.table if watch else None, read_socket_table())
        return OwnConnections(endpoints, dict(self.forwards))

    def _has_traffic_since(self, since: float) -> bool:
        return any(traffic.is_running for traffic in self.traffic) or bool(self.requests_since(since))

    def inspect(self) -> list[FaultSpan]:
        """Check for crashes and for faults that lost their effect or had none, and return all fault spans.

        Only active faults are checked, and none while one of them is still being injected or restored.
        """
        with self._lock:
            self.find_crashes()
            before = self.faults()
            holding = [span for span in before if span.ended_at == math.inf]
            is_steady = all(span.in_effect_at < span.ending_at == math.inf for span in holding)
            if not holding or not is_steady:
                return before
            with self.runner.reading() as options:
                lapses = checks.lapses(self.runner.lab, options)
                idle = {(span.name, span.at): self._why_idle(span, options) for span in holding}
                self._find_spared_clients(holding, options)
            # Otherwise another command was changing the faults meanwhile.
            if _periods(self.faults()) == _periods(before):
                self._idle.update(idle)
                for span in holding:
                    if span.name in lapses:
                        self._lapses[span.name, span.at] = lapses[span.name]
            return self.faults()

    def inspect_before(self, until: float, *, is_needed: bool = False) -> None:
        """Schedule a last `inspect` in the background, just before timed faults expire at *until*.

        Once a fault has ended, Forge cannot check whether it lasted or dropped any packets.

        Args:
            is_needed: If True, inspect even if no traffic is running, to read a fault's counters.
        """

        def look() -> None:
            if is_needed or any(traffic.is_running for traffic in self.traffic):
                with suppress(ForgeError):  # the next assertion meets the same error
                    self.inspect()

        # The later look sees more, but it may be too slow to end before the restore.
        for lead_s in (_LOOK_AT_COUNTERS_S, _LAST_LOOK_S) if is_needed else (_LAST_LOOK_S,):
            timer = threading.Timer(max(0.0, until - lead_s - time.time()), look)
            timer.daemon = True
            timer.start()

    def _find_spared_clients(self, holding: Collection[FaultSpan], options: RunOptions) -> None:
        """Record the network faults without named peers that spare the test's own connection to their target.

        Even a client with no retries passes such a partition of its only server.
        """
        faults = {fault.name: fault for fault in active_faults(self.runner.lab)}
        for span in holding:
            fault = faults.get(span.name)
            if fault is None or not (fault.traffic or fault.pod_traffic) or fault.has_named_peers:
                continue
            key = (span.name, span.at)
            has_traffic = self._has_traffic_since(span.at)
            if (key in self._spared and has_traffic) or self._has_failure_between(span.at, math.inf):
                continue
            lab = self.runner.lab
            addressed = self.addresses.services
            connections = self._own_connections(span.name)
            if text := checks.spared_client(lab, fault, addressed, connections, options):
                self._spared[key] = text
            watch = self._watches.get(span.name)
            if not text or has_traffic or watch is None:
                continue
            if checks.has_sent_past_fault(lab, fault, watch.read(), connections, addressed, options):
                self._bypassed.add(key)

    def bypassed(self, fault: Fault) -> str:
        """Return a message if the test sent data past this fault, and no traffic's assertion will say so."""
        span = next((span for span in reversed(self.faults()) if span.name == fault.name), None)
        if span is None or (span.name, span.at) not in self._bypassed or self._has_traffic_since(span.at):
            return ""
        return span.spared_client

    def note_spared_clients(self, faults: Collection[Fault], *, has_failed: bool = False) -> None:
        """Add a note for each of these ending faults that has spared the test's own connection.

        Without traffic, no assertion reports that. It is then logged, if the test *has_failed* or has used
        the connection.
        """
        names = {fault.name for fault in faults}
        for name in names & self._watches.keys():
            self._watches[name].close()
        for span in {span.name: span for span in self.faults() if span.name in names}.values():
            is_noted = any(one.text == span.spared_client and one.at >= span.at for one in self.events)
            if not span.spared_client or is_noted:
                continue
            has_traffic = bool(self.requests_since(span.at))
            # Only Linux shows whether a connection was used.
            may_be_used = (span.name, span.at) in self._bypassed or sys.platform != "linux"
            if has_traffic or has_failed or may_be_used:
                self.events.append(TimelineEvent(time.time(), NOTE, span.spared_client))
                self.warn("" if has_traffic else span.spared_client)

    def _has_failure_between(self, began: float, ended: float) -> bool:
        for traffic in self.traffic:
            if any(not one.ok and one.ended_at >= began and one.at <= ended for one in traffic.requests):
                return True
        return False

    def requests_since(self, since: float) -> list[Request]:
        """Return the finished requests of all traffic that began at this Unix time or later."""
        found: list[Request] = []
        for traffic in self.traffic:
            found += [request for request in traffic.requests if request.at >= since]
        return found

    def _why_idle(self, span: FaultSpan, options: RunOptions) -> str:
        """Return why a fault had nothing to act on, or an empty string."""
        outcomes = [request.ok for request in self.requests_since(span.in_effect_at)]
        if not checks.needs_evidence(self.runner.lab, span.name, outcomes):
            return ""
        return checks.missing_evidence(self.runner.lab, span.name, self._own_connections(span.name), options)

    @cached_property
    def _outsiders(self) -> OutsiderWatch:
        return OutsiderWatch(self.runner.lab)

    @cached_property
    def addresses(self) -> Addresses:
        return Addresses(self.runner.lab, self.warn)

    def forget_runs(self) -> None:
        """Forget the services' last observed state, so that replacing them does not count as a crash."""
        with self._lock:
            self._runs = None

    def find_crashes(self, *, report: bool = True, after_restarts: bool = False) -> None:
        """Add a timeline event for each service that has crashed since the last call.

        The event's duration reaches back to that call. The first call only records the services' state as a
        baseline, and so does a call without *report*. With *after_restarts*, a command has just started
        services, so only those count that have gone down.

        Two other things invalidate a test, and so always count as crashes: an unrelated program that answered
        in place of a service, and a service whose address has become ambiguous because it opened more ports.
        """
        with self._lock:
            runs = service_runs(self.runner.lab)
            replaced = [*self._outsiders.look(), *self.addresses.changed_meanings()]
            now = time.time()
            for text in replaced:
                self.events.append(
                    TimelineEvent(now, CRASH, text, now - max(self._inspected_at, self.started))
                )
            if report and self._runs is not None:
                find = deaths if after_restarts else crashes
                for name, how in find(self._runs, runs).items():
                    lane = NOTE if name in self.may_crash else CRASH
                    text = f"service {name} {how} without a fault"
                    self.events.append(
                        TimelineEvent(now, lane, text, now - self._inspected_at, f"{name} {how}")
                    )
                for name in () if after_restarts else unexplained_exits(self._runs, runs):
                    self.events.append(TimelineEvent(now, NOTE, f"service {name} {details.EXITED}"))
            self._runs = runs
            self._inspected_at = now

    def _read_activity(self) -> None:
        """Copy new entries from the lab's activity log, and reconstruct fault entries that it lacks.

        The timeline keeps its own copy because the log is trimmed. Missing entries are inferred from the
        active faults in the lab's state.
        """
        lab = self.runner.lab
        now = time.time()
        was_changing = current_holder(lab.state_dir) is not None
        self._activity.update(dict.fromkeys(ActivityLog(lab.state_dir).read()))
        active = {fault.name: fault for fault in active_faults(lab)}
        is_changing = was_changing or current_holder(lab.state_dir) is not None
        logged = {span.name: span for span in spans_from_log(self._activity) if span.ended_at == math.inf}
        lost = []
        # A restore updates the state before the log. A fault that only the log still shows has therefore
        # ended.
        for name in logged.keys() - active.keys():
            span = logged[name]
            last_seen = now if span.ending_at < math.inf else max(self._read_at, span.at)
            lost.append(Activity(last_seen, "restore", name))
        if not is_changing:
            if any(span.ending_at < math.inf for span in logged.values()):
                lost.append(Activity(now, "end"))
            for name, fault in active.items():
                is_older = fault.at < self.started
                if name not in logged and fault.at < now:
                    lost.append(Activity(fault.at, "fault", name, text=describe(fault)))
                if name not in logged or (is_older and logged[name].in_effect_at == math.inf):
                    lost.append(Activity(self.started if is_older else now, INJECTED, name))
        self._activity.update(dict.fromkeys(lost))
        self._read_at = now


def _periods(spans: Iterable[FaultSpan]) -> list[tuple[str, float, float, float, float]]:
    return [(span.name, span.at, span.in_effect_at, span.ending_at, span.ended_at) for span in spans]
