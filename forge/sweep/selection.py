"""Choose and order the faults of a sweep. No I/O."""

from collections.abc import Sequence
from dataclasses import field, replace

from forge.api import fault_kinds
from forge.errors import UsageError
from forge.fault_run import patterns
from forge.plan.faults.records import FaultMode, TargetType
from forge.sweep.probe_times import ProbeHold
from praxis_frozen import Frozen


class OptIn(Frozen):
    """Marks a fault that a sweep runs only if an argument asks for it, and gives the reason.

    Attributes:
        has_row: True if the table lists the fault as skipped when nobody asks for it. Faults that earlier
            releases did not have get no row, so that the tables and reports of existing labs stay the same.
        own_target: A target pattern that selects only these faults. If it is set, an argument that also
            selects an ordinary fault does not request them, so that `partition:*` selects only ordinary ones.
    """

    reason: str
    has_row: bool
    own_target: str = ""


_MAY_LOSE_DATA = OptIn("it can lose your data, so it must be asked for", has_row=True)


class Experiment(Frozen):
    """One fault on one target, which a sweep tries in a round and reports as a row of its table.

    Attributes:
        target: The fault's target, as `fault list` writes it.
        label: The target's shortest unambiguous name.
        skip_reason: Why the sweep skips this experiment, or empty if it runs.
        is_outage_expected: True if `--expect` matches this experiment, so that an outage does not fail the
            sweep.
        aliases: Further names of a target service, such as its name in a Compose file.
        pod: The one pod that the fault hits, or `any`. Empty if it hits the whole target.
        pods: The number of pods of the target workload, if `pod` is set.
        has_twin: True if the target has a possible stand-in: another pod, or another service with the same
            image. Services without an image count as having the same one.
        program: A text that identifies what the target runs. It is equal for workloads with the same images
            and commands, and for all clusters.
        opt_in: Set if the experiment runs only when an argument names its fault, as `kill:*` does.
        is_unrequested: True if the experiment is skipped only because no argument asks for it.
        peer: The other side of a network fault between pods.
        probe_hold: The hold that the readiness probe of the target's pods needs.
        kind_to_name: Set for a type of target that a sweep leaves out unless an argument names the type, as
            `dev/pod/*` does, or the target itself.
    """

    fault: str
    target: str
    label: str
    skip_reason: str = ""
    is_outage_expected: bool = False
    aliases: tuple[str, ...] = ()
    pod: str = ""
    pods: int = 0
    has_twin: bool = False
    program: str = field(default="", repr=False)
    opt_in: OptIn | None = None
    is_unrequested: bool = False
    peer: str = ""
    probe_hold: ProbeHold = field(default_factory=ProbeHold)
    kind_to_name: str = ""

    def __str__(self) -> str:
        return f"{self.fault}:{self.label}"

    @property
    def names(self) -> set[str]:
        """The names by which a command-line argument can refer to the target."""
        return patterns.names_of(self.target, self.label)

    @property
    def ends_processes(self) -> bool:
        """Whether the fault kills or stops its target, which loses what that holds in memory."""
        return any(kind.ends_processes for kind in fault_kinds() if kind.mode == self.fault)

    def hold_s(self, usual_s: float, *, is_chosen: bool) -> float:
        """Return how long the fault lasts. *is_chosen* says that the user has passed `--hold`."""
        return usual_s if is_chosen else max(usual_s, self.probe_hold.default_s)

    @property
    def is_extra(self) -> bool:
        """Whether arguments such as `'*'` and `'kill:*'` leave this experiment out, without a row."""
        return bool(self.kind_to_name) or self.fault == FaultMode.REFUSE

    def is_asked_for(self, argument: str, possible: Sequence[Experiment]) -> bool:
        """Whether an argument names this extra experiment's fault or type of target, as it must."""
        fault, _, target = argument.rpartition(":")
        if not self.matches(argument) or (self.fault == FaultMode.REFUSE and fault != self.fault):
            return False
        if not self.kind_to_name:
            return True
        is_named = target in self.names or self.kind_to_name in target.split("/")[:-1]
        # A service or a namespace may have the same name, and the argument then keeps that meaning.
        return is_named and not any(other.matches(argument) for other in possible if not other.kind_to_name)

    def is_named_exactly(self, arguments: Sequence[str]) -> bool:
        """Return True if a command-line argument is exactly this experiment's `FAULT:TARGET`.

        For a fault on one pod, the name of the pod's workload counts too.
        """
        return str(self) in arguments or (bool(self.pod) and f"{self.fault}:{self.target}" in arguments)

    def awaits_request(self, arguments: Sequence[str], possible: Sequence[Experiment]) -> bool:
        """Return True if this experiment is opt-in, and no command-line argument asks for it."""
        return self.opt_in is not None and not any(self.is_requested_by(one, possible) for one in arguments)

    def is_requested_by(self, argument: str, possible: Sequence[Experiment]) -> bool:
        """Whether an argument such as `kill:*` explicitly requests this experiment by its fault's name.

        *possible* are all of the lab's experiments. If this experiment has an `OptIn.own_target`, the
        argument must not also match one that runs by default.
        """
        if not argument.startswith(f"{self.fault}:") or not self.matches(argument):
            return False
        if self.opt_in is not None and self.opt_in.own_target:
            return not any(other.opt_in is None and other.matches(argument) for other in possible)
        return True

    def matches(self, pattern: str) -> bool:
        """Return True if the pattern `[FAULT:]TARGET` selects this experiment."""
        return patterns.matches(pattern, self.fault, self.names, self.aliases)


def with_kills_opt_in(possible: Sequence[Experiment], expected: Sequence[str]) -> list[Experiment]:
    """Return the experiments for a system that the sweep did not create, where kills run only on request.

    A pattern in *expected* (`--expect`) that names the kind of fault is such a request too.
    """
    experiments = []
    for experiment in possible:
        is_expected = any(experiment.is_requested_by(pattern, possible) for pattern in expected)
        # A fault with a `skip_reason` already needs its exact name.
        if experiment.ends_processes and not is_expected and not experiment.skip_reason:
            experiments.append(replace(experiment, opt_in=_MAY_LOSE_DATA))
        else:
            experiments.append(experiment)
    return experiments


def select(
    possible: Sequence[Experiment], only: Sequence[str], skipped: Sequence[str], expected: Sequence[str]
) -> list[Experiment]:
    """Return the experiments that match the patterns in *only*, or all of them, in the order to run them.

    Those that match *skipped* (`--skip`) stay in the list with a `skip_reason`, and those that match
    *expected* (`--expect`) may cause an outage. An opt-in experiment that no pattern requests is skipped or
    left out. Raises UsageError FG0780 for a pattern that matches nothing.
    """
    for pattern in (*only, *skipped, *expected):
        if not any(experiment.matches(pattern) for experiment in possible):
            raise _no_match(pattern, possible)
    possible = with_asked_extras(possible, only)
    order = _order()
    selected = []
    for experiment in sorted(possible, key=lambda one: order.index(one.fault)):
        if only and not any(map(experiment.matches, only)):
            continue
        opt_in = experiment.opt_in if experiment.awaits_request(only, possible) else None
        if opt_in is not None and not opt_in.has_row:
            continue
        reason = experiment.skip_reason
        is_skipped = any(map(experiment.matches, skipped))
        if is_skipped:
            reason = "--skip names it"
        elif opt_in is not None:
            reason = opt_in.reason
        elif experiment.is_named_exactly(only):
            reason = ""
        elif reason:
            reason += f"; to run it anyway, pass {experiment}"
        is_expected = any(map(experiment.matches, expected))
        is_unrequested = opt_in is not None and not is_skipped
        selected.append(
            replace(
                experiment, skip_reason=reason, is_outage_expected=is_expected, is_unrequested=is_unrequested
            )
        )
    return selected


def with_asked_extras(possible: Sequence[Experiment], only: Sequence[str]) -> list[Experiment]:
    """Return the experiments without the extra ones that no argument asks for."""
    return [
        experiment
        for experiment in possible
        if not experiment.is_extra or any(experiment.is_asked_for(argument, possible) for argument in only)
    ]


def pods_left_out(possible: Sequence[Experiment], only: Sequence[str], skipped: Sequence[str]) -> list[str]:
    """Return the pods that the arguments select, but that a sweep leaves out because they must be named."""
    chosen = {experiment.target for experiment in with_asked_extras(possible, only)}
    pods = []
    for experiment in possible:
        is_selected = any(map(experiment.matches, only or ["*"])) and not any(
            map(experiment.matches, skipped)
        )
        if experiment.kind_to_name == "pod" and is_selected and experiment.target not in chosen:
            pods.append(experiment.target)
    return list(dict.fromkeys(pods))


def requests_for_more(
    possible: Sequence[Experiment], only: Sequence[str], skipped: Sequence[str]
) -> list[str]:
    """Return the arguments that would add the opt-in faults of the selected targets, such as `kill:*`."""
    arguments = []
    possible = with_asked_extras(possible, only)
    for experiment in possible:
        opt_in = experiment.opt_in
        if opt_in is None or not experiment.awaits_request(only, possible):
            continue
        if any(map(experiment.matches, skipped)):
            continue
        for pattern in filter(experiment.matches, only or ["*"]):
            argument = f"{experiment.fault}:{pattern.rpartition(':')[2]}"
            if not experiment.is_requested_by(argument, possible):
                argument = f"{experiment.fault}:{opt_in.own_target}"
            arguments.append(argument)
    return list(dict.fromkeys(arguments))


def _order() -> list[str]:
    """Return the names of the fault kinds in the order in which a sweep runs them.

    Kinds that end no process come first. Within each group, the kinds that apply to whole clusters come last.
    """
    kinds = sorted(fault_kinds(), key=lambda kind: (kind.ends_processes, TargetType.CLUSTER in kind.swept))
    return [kind.mode.value for kind in kinds]


def _no_match(pattern: str, possible: Sequence[Experiment]) -> UsageError:
    targets = ", ".join(dict.fromkeys(experiment.label for experiment in possible))
    faults = ", ".join(dict.fromkeys(experiment.fault for experiment in possible))
    return UsageError(
        "FG0780",
        f"{pattern!r} matches no fault of this lab",
        hint=f"write TARGET or FAULT:TARGET; targets: {targets or 'none'}; faults: {faults or 'none'}",
    )
