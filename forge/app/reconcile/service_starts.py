"""Start a run's stores before their clients, and tell the runtime which services are yet to start."""

import threading
from contextlib import suppress
from dataclasses import replace

from forge.app.reconcile.prepare import PreparedPlan
from forge.app.restarts.service_code import command_line
from forge.errors import ForgeError
from forge.plan.interfaces.progress import Progress
from forge.plan.network.expected import ExpectedService, awaited_services, declared_ports, listens_outside
from forge.plan.reports.run import ActionEvent, ActionEventType
from forge.plan.values import Action, Key, Owner, Verb
from forge.scheduler import SchedulerCallbacks
from forge.spec.lifetime import Lifetime

_STARTS = (Verb.CREATE, Verb.REPLACE, Verb.UPDATE, Verb.START)
_NOT_STARTED = (ActionEventType.FAILED, ActionEventType.SKIPPED)


class ServiceStarts:
    """The services that one run starts. Its methods are called from several threads.

    Attributes:
        stores: Those of them that are stores, such as PostgreSQL.
    """

    def __init__(self, prepared: PreparedPlan, owner: Owner) -> None:
        self._owner = owner
        self._host = prepared.host
        self._schedule = prepared.plan.schedule
        self._lock = threading.Lock()
        self._is_announced = False
        self._lost: set[str] = set()
        self._expected: dict[str, ExpectedService] = {}
        self.stores: list[Key] = []
        code = prepared.jobs.code
        self._declared = list(code.services)
        for change in (action.change for action in prepared.plan.actions):
            key = change.key
            if key.kind != "service" or change.verb not in _STARTS or key.name not in code.services:
                continue
            service = code.services[key.name]
            is_store = code.is_store(service)
            if is_store:
                self.stores.append(key)
            command = " ".join((*(code.spec.process_of(service) or ()), command_line(service)))
            if not listens_outside(service, command):
                awaited = awaited_services(key, prepared.plan.desired) if is_store else ()
                may_be_job = code.spec.lifetimes[key.name] is not Lifetime.SERVER
                self._expected[key.name] = ExpectedService(
                    is_store, may_be_job, declared_ports(service), awaited
                )

    def schedule(self) -> tuple[Action, ...]:
        """Return the run's actions with the stores first. The scheduler prefers earlier actions."""
        return tuple(sorted(self._schedule, key=lambda action: action.change.key not in self.stores))

    def around(self, work: SchedulerCallbacks) -> SchedulerCallbacks:
        """Wrap a scheduler's callbacks, so that the runtime hears of the starts before the first of them."""

        def act(action: Action, progress: Progress) -> None:
            if action.change.key.kind == "service" and action.change.verb in (*_STARTS, Verb.REMOVE):
                self._announce()
            work.act(action, progress)

        def on_event(event: ActionEvent) -> None:
            # Otherwise the store's clients would wait for two minutes.
            if event.type in _NOT_STARTED and event.key in self.stores:
                with self._lock:
                    self._lost.add(event.key.name)
                    self._abandon({event.key.name})
            work.on_event(event)

        return replace(work, act=act, on_event=on_event)

    def _announce(self) -> None:
        with self._lock:
            if not self._is_announced:
                self._host.expect_services(self._expected, self._declared, self._owner)
                self._is_announced = True
                self._abandon(self._lost)

    def close(self) -> None:
        with self._lock:
            self._abandon(set(self._expected))

    def _abandon(self, names: set[str]) -> None:
        if names and self._is_announced:
            with suppress(ForgeError):  # the connections then stop waiting after two minutes
                self._host.abandon_services(sorted(names))
