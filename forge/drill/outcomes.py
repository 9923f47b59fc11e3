"""The results of a drill. No I/O."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from forge.drill.targets import Target, can_spare, shown_name, untested_pairs
from forge.fault_run.callers import CallGraph
from forge.fault_run.outcome import Outcome
from praxis_frozen import Frozen


class PairOutcome(StrEnum):
    """The result of a caller and one of its dependencies, as `drill.json` spells it. The worst is first."""

    BROKEN = "broken"
    DID_NOT_RECONNECT = "did-not-reconnect"
    WENT_QUIET = "went-quiet"
    NOT_JUDGED = "not-judged"
    RECOVERED = "recovered"
    NOT_TESTED = "not-tested"


class Doubt(StrEnum):
    """Why a caller that has made new connections may be broken, as the words that follow its name."""

    ONLY_CHECKS = "was not seen apart from its health check"
    KEEPS_FAILING = "keeps logging errors"


class Outage(StrEnum):
    """What a drill does to a target, as the words that follow the target's name in a sentence."""

    REFUSAL = "refused connections"
    SECOND_REFUSAL = "refused connections a second time"
    STOP = "was stopped and started again"


class PairResult(Frozen):
    """The result of one calling service, with all its replicas, and one of its dependencies.

    Attributes:
        detail: Why the pair was not tested or not judged, or how far its traffic has fallen.
        errors: The last error of a caller that stayed away. Secrets are masked.
        is_quiet: The caller sent all the time before the refusal, and has stopped.
        after: The outage that gave this result.
        had_connections, has_connections: For a caller that nobody calls, its lasting connections before the
            outages, and its open ones after them.
        doubt: Set if the pair is not judged because of what the caller itself did.
        absent_replicas: The caller's replicas that did not connect after the outage.
        ends_with_error: The caller's last log line is a connection error, which `errors` has.
        had_failures: The drill's requests failed through this caller, so it did more than reconnect.
    """

    caller: str
    dependency: str
    outcome: PairOutcome
    detail: str = ""
    errors: tuple[str, ...] = ()
    is_quiet: bool = False
    was_restarted: bool = False
    after: Outage = Outage.REFUSAL
    had_connections: int = 0
    has_connections: int = 0
    doubt: Doubt | None = None
    absent_replicas: tuple[str, ...] = ()
    ends_with_error: bool = False
    had_failures: bool = False

    def __str__(self) -> str:
        return f"{shown_name(self.caller)} -> {self.dependency}"

    @property
    def key(self) -> tuple[str, str]:
        return self.caller, self.dependency

    @property
    def verb(self) -> str:
        """What the text of a report says of a caller that has come back."""
        return "recovered" if self.had_failures else "reconnected"

    @property
    def is_in_doubt(self) -> bool:
        """Whether the caller may be idle or broken."""
        is_missed = self.outcome in (PairOutcome.DID_NOT_RECONNECT, PairOutcome.WENT_QUIET)
        return is_missed or self.doubt is not None


class Finding(Frozen):
    """Something that did not recover from an outage. Secrets in its texts are masked.

    Attributes:
        service: The service at fault. If that is unknown, it is empty and `suspects` may have candidates.
        symptom: What was observed, such as an exit or failing requests.
        errors: The log lines that explain it.
        notes: What the restarts achieved, and what was left alone.
        after: The outage that caused it.
    """

    service: str
    symptom: str
    suspects: tuple[str, ...] = ()
    errors: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    after: Outage = Outage.REFUSAL


class Breakage(Frozen):
    """How a drill has left a system. The default is a system that works.

    Attributes:
        problem: Why the system does not work.
        unrepaired: The services whose restart should repair it.
        lacks_permission: A restart was needed, but not allowed.
    """

    problem: str = ""
    unrepaired: tuple[str, ...] = ()
    lacks_permission: bool = False


class TargetResult(Frozen):
    """What came of the outages of one target.

    Attributes:
        outcome: `recovered`, `broken`, `skipped` or `not-judged`.
        refusals, stops: How many outages of each kind were made.
        recovered_after_s: The longest time for which requests kept failing after a restore.
        affected: The callers whose connection one of the outages has ended or refused.
        returned: The callers that connected again after the last outage.
        left: How the last outage and any restarts have left the system.
    """

    target: Target
    outcome: Outcome
    refusals: int = 0
    recovered_after_s: float = 0.0
    findings: tuple[Finding, ...] = ()
    notes: tuple[str, ...] = ()
    pairs: tuple[PairResult, ...] = ()
    affected: frozenset[str] = frozenset()
    returned: frozenset[str] = frozenset()
    stops: int = 0
    left: Breakage = Breakage()

    @property
    def passes(self) -> bool:
        return self.outcome in (Outcome.RECOVERED, Outcome.SKIPPED)

    @property
    def doubts(self) -> list[PairResult]:
        return [pair for pair in self.pairs if pair.is_in_doubt]

    @property
    def all_pairs(self) -> list[PairResult]:
        """The judged pairs, and one for each other caller, as when the refusal could not be made."""
        pairs = {pair.key: pair for pair in self.pairs}
        is_skipped = self.outcome is Outcome.SKIPPED
        outcome = PairOutcome.NOT_TESTED if is_skipped else PairOutcome.NOT_JUDGED
        detail = "" if self.refusals else "the refusal was not made"
        for caller in self.target.callers:
            pair = PairResult(caller, self.target.part.service, outcome, detail)
            pairs.setdefault(pair.key, pair)
        return list(pairs.values())

    def without_verdict(self, why: str) -> TargetResult:
        """Return a target's result after Forge itself has failed. Findings stay, and passes are dropped."""
        if self.findings:
            return self.with_notes(why)
        return replace(self, outcome=Outcome.NOT_JUDGED, pairs=tuple(self.doubts)).with_notes(why)

    def with_outage(self, outage: Outage) -> TargetResult:
        if outage is Outage.STOP:
            return replace(self, stops=self.stops + 1)
        return replace(self, refusals=self.refusals + 1)

    def with_restarted(self, service: str) -> TargetResult:
        pairs = [replace(one, was_restarted=True) if one.caller == service else one for one in self.pairs]
        return replace(self, pairs=tuple(pairs))

    def with_notes(self, *notes: str) -> TargetResult:
        return replace(self, notes=tuple(dict.fromkeys((*self.notes, *notes))))


@dataclass(slots=True)
class DrillResult:
    """Everything that a drill reports. It is filled in as the drill runs, to survive an interrupt.

    Attributes:
        untested: Why each other service was not a target.
        final_problem: Why the system does not work at the end, or an empty string.
        repair_command: The command that should fix the system in that case.
        repeat_commands: The command that repeats the outages of one target, by its label.
        command_for_rest: The command that drills the targets which a broken system has left untried.
        command_for_stops: The same drill with `--stop`, unless that was passed.
        may_need_restart: `--restart` would have let the drill go on.
        spared: The callers and dependencies that `--skip` names as pairs.
        restart_commands: The command that restarts each calling service.
        serial_limit_s: The time limit of the requests, if a slow page made the drill send one at a time.
        always_erring: The parts that logged errors before the first outage, so that later ones do not count.
    """

    rows: list[TargetResult] = field(default_factory=list)
    untested: Mapping[str, str] = field(default_factory=dict)
    final_problem: str = ""
    repair_command: str = ""
    repeat_commands: Mapping[str, str] = field(default_factory=dict)
    command_for_rest: str = ""
    command_for_stops: str = ""
    may_need_restart: bool = False
    graph: CallGraph = field(default_factory=CallGraph)
    spared: frozenset[tuple[str, str]] = frozenset()
    restart_commands: Mapping[str, str] = field(default_factory=dict)
    clusters: Sequence[str] = ()
    serial_limit_s: float | None = None
    always_erring: Collection[str] = ()

    @property
    def pairs(self) -> list[PairResult]:
        """Each pair once, with its worst result. Those that were left out or never called are among them."""
        found = []
        for row in self.rows:
            found += row.all_pairs
        for key, reason in untested_pairs(self.graph, self.spared).items():
            found.append(PairResult(*key, PairOutcome.NOT_TESTED, reason))
        worst: dict[tuple[str, str], PairResult] = {}
        for pair in sorted(found, key=lambda one: list(PairOutcome).index(one.outcome)):
            worst.setdefault(pair.key, pair)
        return [worst[key] for key in sorted(worst)]

    def can_skip(self, pair: PairResult) -> bool:
        """Whether `--skip` would leave a pair alone, and another pair would remain to give a verdict."""
        may_pass = (PairOutcome.RECOVERED, PairOutcome.NOT_JUDGED, PairOutcome.BROKEN)
        has_another = any(other.outcome in may_pass and not other.is_in_doubt for other in self.pairs)
        return has_another and can_spare(self.graph, *pair.key, self.spared)

    def is_left_broken_by(self, row: TargetResult) -> bool:
        """Whether the drill has stopped at this row's finding, with a system that does not work."""
        drilled = [one for one in self.rows if one.refusals]
        return bool(self.final_problem and row.findings) and row is drilled[-1]

    @property
    def passes(self) -> bool:
        """Whether a pair has recovered, and nothing is broken or in doubt."""
        has_verdict = any(row.outcome is Outcome.RECOVERED for row in self.rows)
        return has_verdict and all(row.passes for row in self.rows) and not self.final_problem
