"""Wait for the services of one run, and record and report their state at its end."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

from forge.app.journal import Journal
from forge.app.readiness.builds import build_ids
from forge.app.readiness.ports import PortsTarget
from forge.app.readiness.services import ServiceTarget
from forge.app.readiness.waits import Awaited
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.reconcile.repeats import RepeatTarget
from forge.app.restarts.applied_scripts import AppliedScripts
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.details import Mark
from forge.plan.network.listeners import port_warnings, working_ports
from forge.plan.readiness.lifetimes import IF_ONCE, left_out
from forge.plan.readiness.patience import PATIENCE_S, SHORT_PATIENCE_S, Expectation
from forge.plan.reports.run import RunOutcome
from forge.plan.resources import ServiceResource
from forge.plan.values import Condition, Desired, Key, Need, Observed, Phase, Recorded, Verb
from forge.render import details
from forge.render.edited_code import edit_warning, restart_command, schema_lines
from forge.spec.lifetime import Lifetime
from forge.threads import parallel_map

_PORT_PATIENCE_S = 15.0
"""The seconds to wait for a service to listen on its published ports, before warning that it does not.

Some services publish a port that they rarely use.
"""
_MAKES_ANEW = (Verb.CREATE, Verb.REPLACE)
_MAY_START = (Verb.START, Verb.UPDATE)
_PORT_READERS = 8
_UNDECLARED = (Lifetime.UNKNOWN, Lifetime.SERVER_OR_SETUP)


class ServiceWaits:
    """Creates the readiness checks for a run's services, and records how the run leaves them.

    Args:
        prepared: The run's plan.
        journal: The writer of the lab's state. The run's first action must not have begun yet.
        desired: The resources to apply. The executor updates this mapping as values become known.
    """

    def __init__(self, prepared: PreparedPlan, journal: Journal, desired: Mapping[Key, Desired]) -> None:
        self._prepared = prepared
        self._host = prepared.host
        self._journal = journal
        self._desired = desired
        self._planned = {action.change.key: action.change.verb for action in prepared.plan.actions}
        self._faulted = {fault.key for fault in journal.state.faults} if prepared.partial else set()
        # A set-up container that runs again may find its work done, and end before the first check.
        self._passed: set[Key] = set()
        for key, record in journal.state.resources.items():
            if record.left_as is Phase.COMPLETED and self._planned.get(key) not in _MAKES_ANEW:
                self._passed.add(key)

    def target(self, key: Key, condition: Condition, builds: Collection[str] = ()) -> ServiceTarget:
        kind = RepeatTarget if self._may_fail(key) else ServiceTarget
        return kind(self._host, self._desired[key], condition, builds, self._passed)

    def _may_fail(self, key: Key) -> bool:
        """Whether the failure of a run-once service is tolerated in this run.

        That requires that it has succeeded before, that the command does not name it, and that no other
        resource waits for it to be healthy. With `--wait`, it must also be declared as a job.
        """
        if key not in self._prepared.repeats or key in self._prepared.named:
            return False
        if self._prepared.repeats_must_succeed and self._desired[key].lifetime is not Lifetime.JOB:
            return False
        return not any(Need(key, Condition.HEALTHY) in one.needs for one in self._desired.values())

    def awaited(self, keys: Collection[Key], min_uptime_s: float, *, require_all: bool) -> Iterator[Awaited]:
        """Yield the readiness checks for the run's final wait: one for each service, and one for its ports.

        Services that the run does not want started are left out. A partial run also leaves out pending
        services and the targets of faults. A fault's restore has already waited, and other faults may keep
        the target unhealthy.
        """
        records = self._journal.state.resources
        for key in keys:
            desired = self._desired[key]
            if key.kind != "service" or not desired.start or key in self._faulted or key not in records:
                continue
            if self._prepared.partial and records[key].pending:
                continue
            is_changed = key in self._planned
            patience_s = PATIENCE_S if is_changed else SHORT_PATIENCE_S
            must_end = desired.lifetime is Lifetime.JOB and not self._prepared.partial
            condition = Condition.COMPLETED if must_end else Condition.HEALTHY
            target = self.target(key, condition, self._builds(desired))
            target.awaits_first_check = records[key].ready
            if not self._planned and key in self._prepared.observed:
                target.begin_with(self._prepared.observed[key])
            target.reloaded_at = self._prepared.restarts.services.reloaded_at.get(key, 0.0)
            expected = Expectation(patience_s, is_required=desired.gated or require_all)
            # With `healthGate: false`, the user has asked not to wait for the service's health check.
            if not expected.is_required and not must_end:
                expected = replace(expected, patience_s=min_uptime_s)
            yield Awaited(target, expected, is_changed, is_new=self._is_started_anew(key))
            if isinstance(desired.resource, ServiceResource):
                ports = PortsTarget(
                    self._host, key, desired.resource, SHORT_PATIENCE_S if is_changed else 0.0
                )
                if not require_all:
                    patience_s = min(patience_s, _PORT_PATIENCE_S)
                yield Awaited(ports, Expectation(patience_s), is_changed)

    def _is_started_anew(self, key: Key) -> bool:
        """Return True if this run starts a new process for a service, rather than resuming a paused one."""
        before = self._prepared.observed.get(key)
        was_down = before is None or not before.is_active
        return self._planned.get(key) in _MAKES_ANEW or (self._planned.get(key) in _MAY_START and was_down)

    def _builds(self, service: Desired) -> Collection[str]:
        """Return the IDs of the lab's image builds that a service may run. An empty result allows any image.

        The result is always empty in a partial run, which may start the service with its previous image.
        """
        lab = self._prepared.factories.adapters(self._prepared.plan.runtime)
        for image in (need.key for need in service.needs if need.key.kind == "image"):
            if not self._prepared.partial:
                return build_ids(lab, self._desired[image], self._journal.state.resources.get(image))
        return ()

    def conclude(self, outcome: RunOutcome, note: Callable[[str], None]) -> RunOutcome:
        """Record how the run leaves its services, and warn about unfinished jobs and port problems.

        Returns the outcome. If that is complete, it also lists the services' working ports, and the services
        that had exited with 0 and are not known to be jobs.
        """
        if not outcome.is_complete:
            # If the services cannot be observed here, the run has most likely reported the same error
            # already.
            with suppress(ForgeError):
                self._record_phases(note)
            return outcome
        self._record_phases(note)
        self._name_old_code(note)
        self._name_unfinished_jobs(note)
        not_ready = dict(outcome.not_ready)
        ports = {}
        for key, desired in self._desired.items():
            if not isinstance(desired.resource, ServiceResource):
                continue
            before = self._prepared.observed.get(key)
            if before is not None and before.mark is Mark.EXITED and not self._has_started(key):
                not_ready[str(key)] = details.EXITED
            if not self._prepared.partial:
                self._host.offer_ports(key)
            listeners = self._host.listeners(key) if key not in self._faulted else None
            if listeners is not None:
                ports[key] = working_ports(desired.resource, listeners)
                for warning in port_warnings(desired.resource, listeners):
                    note(WarningNote(f"{key}: {warning}"))
        return replace(outcome, not_ready=not_ready, ports=ports)

    def _name_old_code(self, note: Callable[[str], None]) -> None:
        """Warn about the servers that run edited code, and the completed jobs that this run left out."""
        prepared = self._prepared
        if prepared.partial and not prepared.named:  # the run only ends a fault
            return
        started = {
            key for key, verb in self._planned.items() if verb is not Verb.WAIT and self._has_started(key)
        }
        if scripts := AppliedScripts(prepared.jobs).changed():
            edits = "; ".join(schema_lines(sorted(scripts), [name for name in scripts if not scripts[name]]))
            note(WarningNote(f"{edits}. To reset it, see `praxis-forge explain FG0945`"))
        staying = {key: live for key, live in prepared.observed.items() if key not in started}
        servers = {key.name: live for key, live in staying.items() if key.kind == "service"}
        if prepared.is_whole_up and (files := prepared.jobs.code.edited_servers(servers)):
            note(WarningNote(edit_warning(files, restart_command(files))))
        for key, live in staying.items():
            if live.phase is not Phase.COMPLETED or key not in self._desired:
                continue
            edited = sorted(prepared.jobs.edits(key)) if key in prepared.jobs.finished else []
            text = left_out(
                self._desired[key],
                () if prepared.partial else started,
                is_whole_up=prepared.is_whole_up,
                changed_files=[path.name for path in edited if prepared.jobs.code.name(path) not in scripts],
            )
            if text:
                note(text)

    def _name_unfinished_jobs(self, note: Callable[[str], None]) -> None:
        """Warn about each job that the user's command named and that is still running.

        `service start` does not wait for a job to end, because the job may be a load test meant to run during
        a fault.
        """
        jobs = {}
        for key, desired in self._desired.items():
            if key in self._prepared.named and desired.lifetime is Lifetime.JOB:
                jobs[key] = desired.name
        if not jobs:
            return
        for key, live in self._host.observe_services(self._journal.state.owner, jobs).items():
            if key in jobs and live.is_active:
                note(
                    WarningNote(
                        f"the job {key.name} is still running; `praxis-forge status` shows how it ends"
                    )
                )

    def _has_started(self, key: Key) -> bool:
        """Whether this run has acted on a service. A planned update may have found nothing to do."""
        earlier = self._prepared.state.resources.get(key) if self._prepared.state else None
        record = self._journal.state.resources.get(key)
        return key in self._planned and record is not None and (earlier is None or record.at != earlier.at)

    def _record_phases(self, note: Callable[[str], None]) -> None:
        """Record whether each service that is not declared a job or a server is running or has completed.

        The next run decides from that whether to start the service again (see plan/readiness/lifetimes.py).
        """
        state = self._journal.state
        names = {}
        for key, desired in self._desired.items():
            if key.kind == "service" and desired.lifetime in _UNDECLARED and key in state.resources:
                names[key] = desired.name
        observed = self._prepared.observed
        if any(map(self._has_started, names)):
            observed = self._host.observe_services(state.owner, names)
        found = [observed[key] for key in names if key in observed]
        listened = parallel_map(self._has_listened, found, _PORT_READERS)
        records = [
            self._as_left(live, note, has_listened=has_listened)
            for live, has_listened in zip(found, listened, strict=True)
        ]
        self._journal.update_records(records)

    def _earlier(self, key: Key) -> Recorded:
        record = self._journal.state.resources[key]
        return self._prepared.state.resources.get(key, record) if self._prepared.state else record

    def _has_listened(self, live: Observed) -> bool:
        if self._earlier(live.key).has_listened and self._planned.get(live.key) not in _MAKES_ANEW:
            return True
        # If the ports cannot be read, the service is assumed to listen. It may be a database, whose failure
        # must not be tolerated like that of a repeated job.
        return live.phase is Phase.RUNNING and self._host.listening_ports(live) != set()

    def _as_left(self, live: Observed, note: Callable[[str], None], *, has_listened: bool) -> Recorded:
        """Return a service's record, updated with the evidence that tells a run-once job from a server.

        That evidence is whether the service has listened on a port, and whether this run leaves it running or
        completed. The user is told if a repeated job has failed, or if the service turns out to be a set-up
        job.
        """
        key = live.key
        earlier = self._earlier(key)
        service = next(one for one in self._prepared.desired_state.spec.spec.services if one.name == key.name)
        record = replace(self._journal.state.resources[key], has_listened=has_listened)

        has_failed = live.phase is Phase.FAILED or (live.is_active and live.restarts > 0)
        if key in self._prepared.repeats and has_failed and not has_listened:
            note(
                WarningNote(
                    f"{key} {details.REPEAT_FAILED}; see `praxis-forge service logs {key.name}`; {IF_ONCE}"
                )
            )
            return replace(record, left_as=earlier.left_as, is_repeat=True)
        if live.is_active and service.auto_start:
            return replace(record, left_as=Phase.RUNNING, is_repeat=False)
        is_setup = self._desired[key].lifetime is Lifetime.SERVER_OR_SETUP and key in self._passed
        if is_setup and live.phase is Phase.COMPLETED and self._has_started(key):
            note(
                f"{key} has passed its health check and exited with 0, so it counts as a set-up job; "
                "if it must keep running, give it `job: false` in forge.yaml"
            )
            return replace(record, left_as=Phase.COMPLETED)
        return record
