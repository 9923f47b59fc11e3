"""Inject and restore faults, as the `fault` commands do."""

import os
import re
import secrets
import sys
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import field, replace
from typing import Any, Literal, Self

from forge.api import verdicts
from forge.api.bounds import Duration, invalid, seconds
from forge.api.calls import function_name
from forge.api.fault_settings import parse_settings
from forge.api.observations import FAULT, NOTE, RESTORE, FaultSpan, TimelineEvent
from forge.api.runner import OnEvent, Runner, UseCase
from forge.api.schedule import KINDS, Target, draw
from forge.api.timeline import Timeline
from forge.api.waiting import poll
from forge.app.faults import inject as use_case
from forge.app.faults.kind import FaultKind
from forge.app.faults.kinds import KINDS as REGISTRY
from forge.app.faults.targets import parse_target
from forge.app.logs.bundle import workload_logs
from forge.app.systems import system_of
from forge.errors import ForgeError, LockHeld, UsageError
from forge.notes import WarningNote
from forge.plan.faults.records import Fault, FaultMode, matching_faults
from praxis_frozen import Frozen

type Way = Literal["both", "out", "in"]
"""The traffic that a fault affects: what its targets send (`out`), what they receive (`in`), or both."""

_AIM_S = 60.0


class NothingDropped(AssertionError):
    """Raised if a fault met no traffic or missed the test's own client, so the test has proved nothing."""


class Injection(Frozen):
    """A handle on the faults that one call of `lab.fault` injected. Leaving its `with` block restores them.

    The block raises AssertionError if a fault lost its effect or was ended early, unless the same `Lab`
    object was asked to end it.
    """

    faults: tuple[Fault, ...]
    _restore: Callable[[], None] = field(repr=False)
    _settle: Callable[[], None] = field(repr=False)
    _explain: Callable[[], None] = field(default=lambda: None, repr=False)
    """Warns of what may have made the block fail."""

    def restore(self) -> None:
        """End the faults that this injection added and that are still active.

        A fault that was already active before the injection stays. Like the end of the `with` block, this
        raises AssertionError if one of the faults did not last.
        """
        self.__exit__(None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        __tracebackhide__ = True
        try:
            if kind is None:
                self._settle()
            elif not issubclass(kind, KeyboardInterrupt):
                with suppress(ForgeError):  # the test's own failure matters more
                    self._explain()
        finally:
            self._restore()


class Faults:
    """Injects and restores a lab's faults, as `lab.fault`.

    A target is a service, a cluster, CLUSTER/KIND/NAME or CLUSTER/NAMESPACE/KIND/NAME. `stop`, `kill`,
    `pause` and `partition` also take a worker node, as CLUSTER/node/NAME or from `lab.node_of`.

    Each call returns once its faults are in effect. If it fails, it restores what it had injected.
    With *duration*, they end by themselves after that time. *peers* are the clusters and services on the
    other side of a network fault; the default is all others. The peer `host` is this machine, and so the
    test's own client. *pod* aims at one pod of a workload: its name, or `any`.
    """

    def __init__(
        self, runner: Runner, timeline: Timeline, masker: Callable[[], verdicts.Mask] = lambda: str
    ) -> None:
        self._masker = masker
        self._runner = runner
        self._timeline = timeline
        self._ended_on_request: set[str] = set()

    def inject(
        self, kind: str, *targets: str, duration: Duration | None = None, **settings: Any
    ) -> Injection:
        """Inject a fault by the name of its kind, such as `power-loss`.

        *settings* are the keyword arguments of the method for that kind, such as `whole_disk` of
        `power_loss`.
        """
        if kind not in KINDS:
            raise invalid(f"{kind!r} is not a kind of fault", f"choose from {', '.join(KINDS)}")
        found = REGISTRY[FaultMode(kind)]
        for name in settings.keys() - set(found.settings):
            raise invalid(
                f"`{kind}` has no setting {name!r}", f"it takes {', '.join(('duration', *found.settings))}"
            )
        lab = self._runner.lab
        parsed = parse_settings(settings)
        duration_s = None if duration is None else seconds(duration, "duration")
        if found.ends_processes:
            for target in targets:
                self._timeline.keep_logs(workload_logs(lab, target))
        injection = self._injection(
            kind,
            targets,
            lambda listener, cancel, options: use_case.inject(
                lab,
                targets,
                found.mode,
                replace(listener, note=self._note),
                cancel,
                grace_s=parsed.grace_s,
                timeout_s=options.timeout_s,
                request=options,
                duration_s=duration_s,
                traffic=parsed.traffic,
                pod=parsed.pod,
                whole_disk=parsed.whole_disk,
            ),
        )
        if found.acts_on_traffic:
            self._timeline.watch_connections(injection.faults)
        if duration_s is not None:
            is_counted = any(map(_is_judged_without_traffic, injection.faults))
            self._timeline.inspect_before(time.time() + duration_s, is_needed=is_counted)
        if any(fault.volumes for fault in injection.faults):
            self._timeline.find_crashes()  # notes that their services may exit from now on
        return injection

    def stop(
        self,
        *targets: str,
        grace: Duration | None = None,
        duration: Duration | None = None,
        pod: str | None = None,
    ) -> Injection:
        """Stop services, workloads or clusters. A service gets SIGKILL after *grace*, or its own period."""
        return self.inject("stop", *targets, duration=duration, grace=grace, pod=pod)

    def kill(self, *targets: str, duration: Duration | None = None, pod: str | None = None) -> Injection:
        """Send SIGKILL to services or workloads, and keep them down until the restore.

        With *pod*, only that pod is killed, and its controller replaces it at once.
        """
        return self.inject("kill", *targets, duration=duration, pod=pod)

    def power_loss(
        self, *services: str, duration: Duration | None = None, whole_disk: bool = False
    ) -> Injection:
        """Kill services together, discard what they have not synced to named volumes, and keep them down.

        A volume that is only a folder, and not a disk of its own, keeps some unsynced changes, such as
        overwrites and renames. A test may then pass although a real power loss would lose data. If it
        discards no block at all, the test is undecided. With *whole_disk*, such a volume is refused.
        """
        return self.inject("power-loss", *services, duration=duration, whole_disk=whole_disk)

    def disk_full(self, *services: str, duration: Duration | None = None) -> Injection:
        """Fill the services' volumes that have a `size`, so that writes fail for lack of space.

        The restore frees the space, and starts a service that has exited meanwhile.
        """
        return self.inject("disk-full", *services, duration=duration)

    def pause(self, *targets: str, duration: Duration | None = None, pod: str | None = None) -> Injection:
        """Freeze services or workloads. They keep their connections and answer nothing."""
        return self.inject("pause", *targets, duration=duration, pod=pod)

    def partition(
        self,
        *targets: str,
        peers: str | Sequence[str] = (),
        direction: Way = "both",
        duration: Duration | None = None,
        pod: str | None = None,
    ) -> Injection:
        """Cut the network between each target and all others, or only *peers*, open connections included.

        This machine still reaches the targets. To cut it off from a service too, list `host` in *peers*.
        Without *peers*, a test that calls a target itself gets no verdict on its failures or its latency.
        Its `with` block then fails, unless traffic runs.

        For a workload or pod, *peers* are other workloads or pods in the same KIND cluster, or `CLUSTER/api`
        for the API server. The `with` block of such a fault fails if the fault dropped no packet.
        """
        return self.inject(
            "partition", *targets, duration=duration, peers=peers, direction=direction, pod=pod
        )

    def delay(
        self,
        *targets: str,
        by: Duration,
        jitter: Duration = 0,
        peers: str | Sequence[str] = (),
        direction: Way = "both",
        duration: Duration | None = None,
    ) -> Injection:
        """Delay the network packets of clusters or services.

        *by* is the delay in each affected direction, so with `both` a round trip takes twice that much
        longer. It adds to the delay of a link that forge.yaml declares.
        """
        return self.inject(
            "delay", *targets, duration=duration, by=by, jitter=jitter, peers=peers, direction=direction
        )

    def loss(
        self,
        *targets: str,
        percent: float | str,
        peers: str | Sequence[str] = (),
        direction: Way = "both",
        duration: Duration | None = None,
        pod: str | None = None,
    ) -> Injection:
        """Drop a share of the targets' packets. *percent*, such as 5 or "5%", applies to each *direction*."""
        return self.inject(
            "loss", *targets, duration=duration, percent=percent, peers=peers, direction=direction, pod=pod
        )

    def refuse(
        self,
        *targets: str,
        peers: str | Sequence[str] = (),
        duration: Duration | None = None,
        pod: str | None = None,
    ) -> Injection:
        """Reset the TCP connections that all others, or only *peers*, have to targets, and refuse new ones.

        The targets keep running, and keep the connections that they have opened themselves. A service
        refuses this machine only if `host` is in *peers*.

        The `with` block fails if nothing was reset or refused.
        """
        return self.inject("refuse", *targets, duration=duration, peers=peers, pod=pod)

    def random(
        self,
        *targets: str | Callable[[], object],
        rounds: int = 5,
        kinds: Sequence[str] = ("kill", "pause", "partition"),
        hold: Duration = "2s",
        seed: int | None = None,
        whole_disk: bool = False,
    ) -> int:
        """Inject and restore one random fault after another, and return the seed, which it prints first.

        Each is held for *hold*, give or take half, and followed by a rest of up to *hold*. *kinds* may also
        have `stop`, `delay`, `loss`, `refuse`, `power-loss` and `disk-full`. Without *seed*, `FORGE_SEED`
        replays a schedule. *whole_disk* is passed to `power_loss`.

        A target may be a function that returns a name, such as the leader's. It is called when its round
        begins, and again for up to a minute while it raises or returns nothing.
        """
        __tracebackhide__ = True
        if not targets or not kinds or rounds < 1 or not set(kinds) <= set(KINDS):
            raise invalid(
                "`random` has nothing to inject", f"name targets, rounds and kinds of {', '.join(KINDS)}"
            )
        seed = _seed(seed)
        schedule = draw(seed, targets, kinds, rounds, seconds(hold, "hold"))
        announcement = f"random faults with seed {seed}; replay them with FORGE_SEED={seed}"
        sys.stdout.write(f"praxis-forge: {announcement}\n")
        sys.stdout.flush()
        self._timeline.events.append(TimelineEvent(time.time(), NOTE, announcement))
        began = time.time()
        for one in schedule:
            settings = dict(one.settings)
            if "whole_disk" in REGISTRY[FaultMode(one.kind)].settings:
                settings["whole_disk"] = whole_disk
            with self.inject(one.kind, self._resolve_target(one.target), **settings):
                time.sleep(one.hold_s)
            time.sleep(one.rest_s)
        self._timeline.warn(self._timeline.undisturbed(began))
        return seed

    def _resolve_target(self, target: Target) -> str:
        __tracebackhide__ = True
        if isinstance(target, str):
            return target
        name = function_name(target, "")
        answer = poll(target, _AIM_S)
        if not answer.ok:
            cause = verdicts.cause(answer, self._masker())
            raise AssertionError(f"{name} named no target within {_AIM_S:g} s: {cause}")
        if not isinstance(answer.value, str):
            what = f"{name} returned {type(answer.value).__name__} instead of a target"
            raise invalid(what, "return the name of a service, a cluster or a workload")
        return answer.value

    def why_no_netem(self) -> str | None:
        """Return why this machine would refuse `delay` and `loss`, or None if they work.

        A test can use the text as its reason to skip.
        """
        missing = use_case.missing_modules(self._runner.lab)
        return f"this machine's kernel lacks {', '.join(sorted(missing))}" if missing else None

    def active(self) -> tuple[Fault, ...]:
        """Return the lab's faults, whoever injected them, oldest first."""
        return use_case.active_faults(self._runner.lab)

    def spans(self) -> tuple[FaultSpan, ...]:
        """Return when each fault since this Lab was opened began and ended, whoever injected it."""
        return tuple(self._timeline.inspect())

    def restore(self, *targets: str, on_event: OnEvent | None = None) -> None:
        """End the faults of these targets, or all faults, and wait until the targets are ready.

        The faults of other targets stay.
        """
        asked = [fault for fault in self.active() if not targets or any(_names(t, fault) for t in targets)]
        if asked:
            self._timeline.settle(min(fault.at for fault in asked))
            self._timeline.inspect()
            self._timeline.note_spared_clients(asked)
        self._restore(targets, asked, on_event)

    def _restore(
        self, targets: Sequence[str], asked: Sequence[Fault], on_event: OnEvent | None = None
    ) -> None:
        lab = self._runner.lab
        self._ended_on_request |= identities(asked)
        with self._timeline.span(RESTORE, f"restore {', '.join(targets) or 'all'}"):
            self._runner.apply(
                lambda listener, cancel, options: use_case.restore(
                    lab, targets, replace(listener, note=self._note_of_restore), cancel, request=options
                ),
                on_event,
            )
        self._timeline.faults()

    @contextmanager
    def _repairing(self) -> Iterator[None]:
        """Wrap a command that starts services, such as `up`, so that its restarts do not count as crashes.

        Earlier crashes are recorded before the block, and services that have died during it afterwards.
        Faults that end during the block count as ended on request.
        """
        self._timeline.inspect()
        before = identities(self.active())
        try:
            yield
        finally:
            self._ended_on_request |= before - identities(self.active())
        self._timeline.find_crashes(after_restarts=True)

    def _note(self, text: str) -> None:
        """Log a note about a fault. A warning is also added to the report's timeline."""
        self._runner.note(text)
        if isinstance(text, WarningNote):
            self._timeline.events.append(TimelineEvent(time.time(), NOTE, text))

    def _note_of_restore(self, text: str) -> None:
        """Log a note about a restore.

        If the lab is attached to the user's own project, a warning is also added to the timeline, because a
        service's new address may explain a failure.
        """
        if isinstance(text, WarningNote) and not system_of(self._runner.lab).traits.keeps_addresses:
            self._timeline.events.append(TimelineEvent(time.time(), NOTE, text.message))
            self._runner.note(text.message)
        else:
            self._runner.note(text)

    def _injection(self, how: str, targets: Sequence[str], inject: UseCase[tuple[Fault, ...]]) -> Injection:
        """Call *inject* to inject faults, record them on the timeline, and return them as an `Injection`.

        If it fails, the faults that it had already injected are restored.
        """
        if not targets:
            raise invalid(f"`{how}` has no target", "name at least one")
        self._timeline.find_crashes()
        earlier = self.active()
        before = identities(earlier)
        try:
            with self._timeline.span(FAULT, f"{how} {', '.join(targets)}"):
                faults = self._runner.change(inject)
        except BaseException as error:
            # UsageError and LockHeld are raised before any change, so there is nothing to undo.
            if not isinstance(error, UsageError | LockHeld):
                restore_only(self, identities(self.active()) - before)
            raise
        self._timeline.faults()
        own = identities(faults) - before
        replaced = [
            fault for fault in earlier if identities([fault]) <= identities(faults) and fault not in faults
        ]
        began = time.time()

        def explain() -> None:
            if any(fault.traffic for fault in faults):
                self._timeline.inspect()
                self._timeline.note_spared_clients(faults, has_failed=True)

        return Injection(
            faults, lambda: self._end(own, replaced), lambda: self._confirm(faults, began), explain
        )

    def _confirm(self, faults: Sequence[Fault], began: float) -> None:
        """At the end of a fault's `with` block, let running traffic send requests, and check the faults.

        Raises AssertionError if a fault lost its effect or was ended early, other than by its own duration or
        at this `Lab` object's request. Raises NothingDropped if a fault that must hit something did not,
        or if the test has sent data past a fault that spares it.
        """
        __tracebackhide__ = True
        if identities(faults) & identities(self.active()):
            self._timeline.settle(began)
        spans = [span for span in self._timeline.inspect() if span.ended_at > began]
        lapses = {span.name: span.lapse for span in spans if span.lapse}
        idle = {span.name: span.idle for span in spans if span.idle}
        if self._runner.lab.store.read() is None:
            return
        self._timeline.note_spared_clients(faults)
        accounted_for = identities(self.active()) | self._ended_on_request
        for fault in faults:
            has_expired = fault.until is not None and fault.until <= time.time()
            if fault.name in lapses:
                raise AssertionError(f"{fault} did not last until its block ended: {lapses[fault.name]}")
            if not has_expired and not identities([fault]) <= accounted_for:
                why = "another command, a timer or the restore of another fault ended it"
                raise AssertionError(f"{fault} did not last until its block ended: {why}")
            if fault.name in idle and (fault.must_hit or fault.is_only_for_host):
                self._give_no_verdict(fault, idle[fault.name], began)
            if why := self._timeline.bypassed(fault):
                raise NothingDropped(f"undecided: {why}")

    def _give_no_verdict(self, fault: Fault, why: str, began: float) -> None:
        """Raise NothingDropped for a fault that had nothing to act on.

        If traffic ran during a fault between this machine and a service, this only warns. The traffic's
        assertions are then undecided, and can say more about the requests.
        """
        __tracebackhide__ = True
        text = f"{fault} had nothing to act on: {why}"
        if fault.must_hit or not self._timeline.requests_since(began):
            raise NothingDropped(f"undecided: {text}")
        self._note(WarningNote(text))

    def _end(self, own: Collection[str], replaced: list[Fault]) -> None:
        """Restore a block's own faults, and reinstate the outer block's faults that they replaced.

        *replaced* is emptied, so that a second call does not reinstate them again.
        """
        restore_only(self, own)
        if replaced and self.active():
            lab = self._runner.lab
            self._runner.change(lambda *run: use_case.reinstate(lab, replaced, *run))
        replaced.clear()


def fault_kinds() -> tuple[FaultKind, ...]:
    """Return each kind of fault, with its name as `mode`, and the `targets` and `settings` that it takes."""
    return tuple(REGISTRY.values())


def _is_judged_without_traffic(fault: Fault) -> bool:
    may_spare_the_test = fault.traffic is not None and not fault.has_named_peers
    return fault.must_hit or fault.is_only_for_host or may_spare_the_test


def _seed(given: int | None) -> int:
    written = os.environ.get("FORGE_SEED", "")
    if given is not None:
        return given
    if written and not re.fullmatch("-?[0-9]{1,30}", written):
        raise invalid(
            f"FORGE_SEED={written!r} is not a seed", "write the number that the earlier run printed"
        )
    return int(written) if written else secrets.randbelow(10**9)


def _names(target: str, fault: Fault) -> bool:
    """Whether an argument of `restore` selects a fault."""
    with suppress(UsageError):
        return target == fault.name or bool(matching_faults([fault], parse_target(target)))
    return False


def identities(faults: Sequence[Fault]) -> set[str]:
    """Return an id for each fault, made of its name and start time.

    The time distinguishes a fault from an earlier or later one on the same target.
    """
    return {f"{fault.name} {fault.at!r}" for fault in faults}


def restore_only(faults: Faults, wanted: Collection[str]) -> None:
    """End those of the lab's active faults whose id, as `identities` makes it, is in *wanted*."""
    asked = [fault for fault in faults.active() if not identities([fault]).isdisjoint(wanted)]
    if not asked:
        return
    try:
        faults._restore([fault.name for fault in asked], asked)
    except UsageError:
        if identities(asked) <= identities(faults.active()):
            raise
        # A timer has ended one of the faults meanwhile, so the restore is repeated for the others.
        restore_only(faults, wanted)
