"""`Monitor`, which polls a lab's health for the web page and `lab.monitor()`, on this schedule:

    files                    on each call; parsed only if they changed
    services, forwards,
    each cluster             every few seconds, and when the state changes
    drift                    every 20 s or more, and when the state changes, but never during a command

A read starts only when a method of the monitor is called.
"""

import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Any

from forge.app.adapters import Adapters
from forge.app.lab import LocatedLab, open_host
from forge.app.masker import Masker
from forge.app.monitor import timeline
from forge.app.monitor.clusters import LOG_LINES, ClusterReader, Workload, workload_id
from forge.app.monitor.drift import Drift, dependencies, read_drift
from forge.app.monitor.files import WatchedFiles
from forge.app.monitor.forwards import LiveForward, read_forwards
from forge.app.monitor.items import LabObservations, host_addresses, items
from forge.app.monitor.link_items import link_items
from forge.app.monitor.merged_log import merged_lines
from forge.app.monitor.missing import LabFiles
from forge.app.monitor.polled_value import PolledValue, Result, describe
from forge.app.monitor.services import LiveService, ServiceReader
from forge.app.monitor.shared_read import SharedRead
from forge.app.monitor.views import Details, Item, ItemHealth, LogTail, Notice, Snapshot
from forge.app.reconcile.desired import RuntimeFactories, load_desired_state
from forge.app.secrets import add_service_values
from forge.app.systems import system_of
from forge.errors import ForgeError
from forge.plan.objects import ObjectRef
from forge.plan.resources import ForwardResource
from forge.plan.values import Desired, Key, RecordPhase
from forge.render.problems import error_text
from forge.state.lock import current_holder
from forge.state.model import State

_HEALTH_EVERY_S = 2.0
_HEALTH_AT_LEAST_EVERY_S = 10.0
_PAUSE_PER_CLUSTER_S = 0.6
_DRIFT_EVERY_S = 20.0
_DRIFT_AT_LEAST_EVERY_S = 120.0
_MERGED_LINES = 1000
_SEARCHED_LINES = 2000
_SECRETS_WAIT_S = 5.0
_FIRST_DRIFT_S = 5.0
_TIMELINE = 100
_BUSY = "busy"
"""The placeholder for the version of the lab's files while a command holds the lab's lock.

A command writes the state many times, and each new version would otherwise trigger another read.
"""
_WITHHELD = "Logs and events are hidden until it is fixed, because its secrets cannot be masked."


class _Session:
    """The monitor's connections and cached readings for one lab, kept from its `up` to its `down`."""

    def __init__(self, lab: LocatedLab, state: State, masker: Masker) -> None:
        self.identity = state.owner, state.runtime
        self.adapters = Adapters(lab, state.runtime, state.owner)
        self.host = open_host(state.runtime, lab.state_dir)
        self.service_reader = ServiceReader(self.host, masker, lab.state_dir)
        self.services: PolledValue[dict[Key, LiveService]] = PolledValue(_HEALTH_AT_LEAST_EVERY_S)
        self.forwards: PolledValue[dict[Key, LiveForward]] = PolledValue(_HEALTH_AT_LEAST_EVERY_S)
        self.clusters: dict[str, tuple[ClusterReader, PolledValue[tuple[Workload, ...]]]] = {}
        self.drift: PolledValue[Drift] = PolledValue(_DRIFT_AT_LEAST_EVERY_S)
        self.desired: Mapping[Key, Desired] = {}
        self.needs: tuple[tuple[str, str], ...] = ()
        self.merged_logs: dict[int, SharedRead[LogTail]] = {
            _MERGED_LINES: SharedRead(),
            _SEARCHED_LINES: SharedRead(),
        }

    def known_desired(self) -> Mapping[Key, Desired]:
        """Return the resources with their health checks. They come with the first reading of the drift."""
        if not self.desired:
            self.drift.wait(_FIRST_DRIFT_S)
        return self.desired

    def readings(self) -> list[PolledValue[Any]]:
        return [self.services, self.forwards, *(reading for _, reading in self.clusters.values())]


class Monitor:
    """A live view of a lab's health, details and logs, from `lab.monitor()`. Thread-safe.

    It does not take the lab's lock, and changes none of the lab's resources.
    """

    def __init__(self, lab: LocatedLab) -> None:
        self._lab = lab
        self._lock = threading.Lock()
        self._masker = Masker()
        self._files = WatchedFiles(lab, self._masker)
        self._session: _Session | None = None
        self._changes = timeline.HealthChanges()

    def close(self) -> None:
        """Close the monitor's connections. The next call opens them again."""
        session, self._session = self._session, None
        if session is not None:
            for reading in (*session.readings(), session.drift):
                reading.is_abandoned = True
            session.adapters.close()

    def mask(self, text: str) -> str:
        """Return *text* with every secret value that the monitor knows replaced by a mask."""
        return self._masker.text(text)

    def snapshot(self, wait_s: float = 0.3) -> Snapshot:
        """Return the lab's health. Reads that are in progress get at most *wait_s* to finish."""
        with self._lock:
            return self._snapshot(wait_s)

    def details(self, item_id: str) -> Details:
        """Return the addresses, facts and events of the cluster, service, workload or link with this id."""
        item, session, state = self._find(item_id)
        if item is None:
            return Details(problem="The lab has no such item.")
        known = Details(tuple(host_addresses(self._files.spec, state, item)))
        if session is None or self._files.config_error:
            return known
        if item.kind in ("service", "forward", "link"):
            live = (session.services.result.value or {}).get(Key.of(item.kind, item.name))
            events = timeline.events(self._files.activity, self._changes.entries, item.id, self.mask)
            if isinstance(live, LiveService) and live.endpoints:
                known = Details(tuple(("Address", endpoint) for endpoint in live.endpoints))
            return replace(known, facts=live.facts if live else (), events=events)
        reader, ref = self._reader(session, item)
        if reader is None:
            return known
        try:
            wanted = (one.resource for one in session.desired.values())
            forwards = [one for one in wanted if isinstance(one, ForwardResource)]
            found = reader.workload_details(ref, forwards) if ref else reader.details(state)
        except (ForgeError, OSError) as error:
            return replace(known, problem=self.mask(describe(error)))
        return replace(found, addresses=(*known.addresses, *found.addresses))

    def log(self, item_id: str, source: str = "", search: str = "") -> LogTail:
        """Return the last 200 log lines of a service, or of a workload's container, with secrets masked.

        *source* chooses the container, from the `sources` of an earlier result. With *search*, return only
        the lines among the last 2,000 that have all its words, in any case.
        """
        item, session, state = self._find(item_id)
        tail = _SEARCHED_LINES if search.strip() else LOG_LINES

        def read() -> LogTail | None:
            if item and session and item.kind == "service":
                live = (session.services.result.value or {}).get(Key("service", item.name))
                desired = partial(self._desired, session, state)
                return session.service_reader.log(live.live, desired, tail) if live else None
            reader, ref = self._reader(session, item) if item and session else (None, None)
            return reader.log(ref, source, tail) if reader and ref else None

        return self._searched(read, search, LOG_LINES)

    def merged_log(self, search: str = "") -> LogTail:
        """Return the last 1,000 log lines of all services and pods, merged by time.

        *search* filters them as in `log`.
        """
        _, session, state = self._find("")
        tail = _SEARCHED_LINES if search.strip() else _MERGED_LINES

        def read() -> LogTail | None:
            if session is None:
                return None
            # Reading and masking all logs can take seconds, and each typed letter is another search.
            return session.merged_logs[tail].get(partial(self._read_merged_log, session, state, tail))

        return self._searched(read, search, _MERGED_LINES)

    def _read_merged_log(self, session: _Session, state: State, tail: int) -> LogTail:
        services = [one.live for one in (session.services.result.value or {}).values()]
        desired = partial(self._desired, session, state)
        logs, notes = session.service_reader.unmasked_logs(services, desired, tail)
        for name, (reader, reading) in tuple(session.clusters.items()):
            if reading.is_overdue or reading.result.value is None:
                notes.append(f"The pods of {name} are not shown: the cluster does not answer.")
                continue
            try:
                logs += reader.unmasked_logs(state, tail)
            except (ForgeError, OSError) as error:
                notes.append(f"The pods of {name} are not shown: {self.mask(describe(error))}.")
        return LogTail("\n".join([*merged_lines(logs, self._masker), *notes]))

    def _searched(self, read: Callable[[], LogTail | None], search: str, most: int) -> LogTail:
        """Read a log, and return at most its last *most* lines that contain every word of *search*.

        Only masked text is searched, so that a search cannot be used to guess a secret.
        """
        if self._files.config_error:
            return LogTail(problem=f"{self._lab.config.name} cannot be loaded. {_WITHHELD}")
        try:
            found = read() or LogTail(problem="No log can be read now.")
        except (ForgeError, OSError) as error:
            return LogTail(problem=self.mask(describe(error)))
        words = search.casefold().split()
        lines = [line for line in found.text.split("\n") if all(word in line.casefold() for word in words)]
        return replace(found, text="\n".join(lines[-most:]))

    def _find(self, item_id: str) -> tuple[Item | None, _Session | None, State]:
        """Return the item with this ID (or None), the monitor's current session and the lab's state.

        This first waits briefly for each cluster's first read, from which the masker learns the cluster's
        Secrets.
        """
        with self._lock:
            found = self._snapshot(0)
            unread = [r for r in self._session.readings() if r.result.stamp is None] if self._session else []
        for reading in unread:
            reading.wait(_SECRETS_WAIT_S)
        with self._lock:
            return (self._snapshot(0) if unread else found).item(item_id), self._session, self._files.state

    def _reader(self, session: _Session, item: Item) -> tuple[ClusterReader | None, ObjectRef | None]:
        """Return the reader of the item's cluster, and the item's ref if the item is a workload.

        Both are None if the cluster does not answer, or no longer has the workload.
        """
        name = (item.parent or item.id).removeprefix("cluster/")
        reader, reading = session.clusters.get(name, (None, None))
        if reading is None or reading.is_overdue or (workloads := reading.result.value) is None:
            return None, None
        ref = next((one.ref for one in workloads if workload_id(name, one.ref) == item.id), None)
        return (reader, ref) if ref or not item.parent else (None, None)

    def _desired(self, session: _Session, state: State) -> Mapping[Key, Desired]:
        drift = session.drift.result
        if drift.value and drift.stamp == self._files.stamp:
            return drift.value.desired
        found = system_of(self._lab).found_resources()
        if found is not None:
            return found
        with closing(Adapters(self._lab, state.runtime, state.owner)) as adapters:
            factories = RuntimeFactories(lambda _: session.host, lambda _: adapters)
            return load_desired_state(self._lab, state, factories, lambda _: None)[0].resources

    def _latest_desired(self, session: _Session, state: State) -> Mapping[Key, Desired]:
        """Return the resources of forge.yaml. If it cannot be loaded, return those that were last read."""
        try:
            return self._desired(session, state)
        except ForgeError:
            return session.desired

    def _snapshot(self, wait_s: float) -> Snapshot:
        files = self._files
        holder = current_holder(self._lab.state_dir)
        files.refresh()
        # A command may have taken the lock since the first check, and the state just read may already be its
        # work.
        holder = holder or current_holder(self._lab.state_dir)
        state = files.state.with_frozen_as_stopped()
        stamp = _BUSY if holder else files.stamp
        session = self._refresh(state, stamp, wait_s)
        drift = _latest_drift(session, state, stamp)
        findings = LabObservations(
            files.spec,
            state,
            timeline.current_run(files.activity, holder),
            _result(session.services) if session else Result(),
            {name: _result(reading) for name, (_, reading) in session.clusters.items()} if session else {},
            None if files.config_error else drift.value,
            _result(session.forwards) if session else Result(),
        )
        found = tuple(map(self._masked, (*items(findings), *link_items(findings))))
        if session and not holder and all(one.result.stamp == stamp for one in session.readings()):
            self._changes.observe(found, time.time())
        entries = (
            *timeline.runs(files.activity, holder),
            *timeline.faults(files.activity, state.faults),
            *self._changes.entries,
        )
        latest = sorted(entries, key=lambda entry: (entry.until is not None, -entry.at))[:_TIMELINE]
        drifted = findings.drift.found.items() if findings.drift else ()
        phase = _phase(state)
        return Snapshot(
            files.name,
            "unknown" if files.state_error else phase,
            state.runtime,
            state.allocation.subnet or "",
            found,
            session.needs if session else (),
            tuple(self.mask(f"{key}: {text}") for key, texts in drifted for text in texts),
            findings.run,
            tuple(replace(entry, detail=self._free_text(entry.detail)) for entry in latest),
            tuple(self._notices(phase if holder is None else _BUSY, findings, drift.error)),
            tuple(fault.name for fault in state.faults),
        )

    def _refresh(self, state: State, stamp: object, wait_s: float) -> _Session | None:
        """Start the background reads that are due, and wait up to *wait_s* for them.

        Returns the session that holds the lab's connections and readings, or None if the lab is down. A lab
        that was recreated gets a new session.
        """
        if self._session is None or self._session.identity != (state.owner, state.runtime):
            self.close()
            self._session = _Session(self._lab, state, self._masker) if state.runtime else None
            self._changes = timeline.HealthChanges()
        if (session := self._session) is None:
            return None
        is_halted = state.is_stopped or state.suspension is not None
        if stamp != _BUSY and not self._files.config_error and not is_halted:
            session.drift.refresh(partial(self._read_drift, session, state), stamp, _DRIFT_EVERY_S)
        # Services are not probed while a command runs, because the command makes its own health checks.
        runs_checks = stamp != _BUSY
        read_services = partial(self._read_services, session, state, runs_checks=runs_checks)
        session.services.refresh(read_services, stamp, _HEALTH_EVERY_S)
        read_own_forwards = partial(_read_forwards, session, state, runs_checks=runs_checks)
        session.forwards.refresh(read_own_forwards, stamp, _HEALTH_EVERY_S)
        records = (r for key, r in state.resources.items() if key.kind == "cluster" and not r.stopped)
        names = [r.key.name for r in records if r.phase is RecordPhase.CREATED or stamp != _BUSY]
        session.clusters = {
            name: session.clusters.get(name)
            or (ClusterReader(name, session.adapters, self._masker), PolledValue(_HEALTH_AT_LEAST_EVERY_S))
            for name in names
        }
        pause_s = max(_HEALTH_EVERY_S, len(names) * _PAUSE_PER_CLUSTER_S)
        files = LabFiles(self._files.stamp, stamp == _BUSY, partial(self._latest_desired, session, state))
        for reader, reading in session.clusters.values():
            reading.refresh(partial(reader.workloads, state, session.desired, files), stamp, pause_s)
        for one in (*session.readings(), session.drift):
            one.wait(wait_s)
        return session

    def _read_services(self, session: _Session, state: State, *, runs_checks: bool) -> dict[Key, LiveService]:
        system_of(self._lab).refresh()  # Compose may have added a replica to an attached project
        return session.service_reader.services(state, session.known_desired(), runs_checks=runs_checks)

    def _read_drift(self, session: _Session, state: State) -> Drift:
        drift = read_drift(self._lab, state)
        with self._masker.learning() as known:
            add_service_values(known, drift.desired)
        session.desired, session.needs = drift.desired, dependencies(drift.desired)
        return drift

    def _masked(self, item: Item) -> Item:
        if not (item.reason or item.drift):
            return item
        return replace(item, reason=self._free_text(item.reason), drift=tuple(map(self.mask, item.drift)))

    def _free_text(self, text: str) -> str:
        return "" if self._files.config_error else self.mask(text)

    def _notices(self, phase: str, found: LabObservations, drift_error: str) -> Iterator[Notice]:
        files = self._files
        if files.state_error:
            excerpt = self.mask(error_text(files.state_error))
            yield Notice(ItemHealth.FAILING, "The lab's state cannot be read", excerpt=excerpt)
        elif phase == "down":
            yield Notice(ItemHealth.ABSENT, *system_of(self._lab).wording.when_down)
        elif phase == "stopped":
            yield Notice(ItemHealth.STOPPED, "The lab is stopped", "`praxis-forge start` resumes it.")
        elif phase == "suspended":
            yield Notice(
                ItemHealth.STOPPED, "The lab is suspended", "`praxis-forge resume` lets it run again."
            )
        elif phase == "up" and (last := found.state.last_operation) and last.outcome != "done":
            outcome = {"failed": "failed", "interrupted": "was interrupted"}.get(
                last.outcome, "did not finish"
            )
            yield Notice(
                ItemHealth.FAILING, f"The last `{last.command}` {outcome}", "Run it again to continue."
            )
        if files.config_error:
            excerpt = self.mask(error_text(files.config_error))
            yield Notice(ItemHealth.FAILING, f"{self._lab.config.name} cannot be loaded", _WITHHELD, excerpt)
        elif found.services.error:
            yield Notice(ItemHealth.FAILING, "The services cannot be read", self.mask(found.services.error))
        elif drift_error:
            yield Notice(ItemHealth.UNKNOWN, "Drift cannot be checked", self.mask(drift_error))


def _read_forwards(session: _Session, state: State, *, runs_checks: bool) -> dict[Key, LiveForward]:
    checked = session.known_desired() if runs_checks else {}
    return read_forwards(session.adapters, state, checked, session.forwards.result.value or {})


def _latest_drift(session: _Session | None, state: State, stamp: object) -> Result[Drift]:
    """Return the drift as it was last read, without the resources that a command has changed since."""
    if session is None:
        return Result()
    result = session.drift.result
    if result.stamp == stamp:
        return result
    is_running = _phase(state) == "up"
    return Result(result.value.still_true_of(state)) if result.value and is_running else Result()


def _result[T](reading: PolledValue[T]) -> Result[T]:
    return Result(error="it has not answered for 10 s or more") if reading.is_overdue else reading.result


def _phase(state: State) -> str:
    if state.suspension is not None:
        return "suspended"
    if state.is_stopped:
        return "stopped"
    return "up" if state.resources else "down"
