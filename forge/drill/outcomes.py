"""The results of a drill. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from forge.drill.targets import Target
from forge.fault_run.outcome import Outcome


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that did not recover from a refusal. Secrets in its texts are masked.

    Attributes:
        service: The service at fault. If that is unknown, it is empty and `suspects` may have candidates.
        symptom: What was observed, such as an exit or failing requests.
        errors: The log lines that explain it.
        notes: What the restarts achieved, and what was left alone.
    """

    service: str
    symptom: str
    suspects: tuple[str, ...] = ()
    errors: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class TargetResult:
    """What came of the refusals of one target.

    Attributes:
        outcome: `recovered`, `broken`, `skipped` or `not-judged`.
        refusals: How many refusals were made. The first finding ends them.
        recovered_after_s: The longest time for which requests kept failing after a restore.
    """

    target: Target
    outcome: Outcome
    refusals: int = 0
    recovered_after_s: float = 0.0
    findings: tuple[Finding, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def passes(self) -> bool:
        return self.outcome in (Outcome.RECOVERED, Outcome.SKIPPED)

    def with_notes(self, *notes: str) -> TargetResult:
        return replace(self, notes=tuple(dict.fromkeys((*self.notes, *notes))))


@dataclass(slots=True)
class DrillResult:
    """Everything that a drill reports. It is filled in as the drill runs, to survive an interrupt.

    Attributes:
        untested: Why each other service was not a target.
        final_problem: Why the system does not work at the end, or an empty string.
        repair_command: The command that should fix the system in that case.
        repeat_commands: The command that repeats the refusals of one target, by its label.
        command_for_rest: The command that drills the targets which a broken system has left untried.
        may_need_restart: `--restart` would have let the drill go on.
    """

    rows: list[TargetResult] = field(default_factory=list)
    untested: Mapping[str, str] = field(default_factory=dict)
    final_problem: str = ""
    repair_command: str = ""
    repeat_commands: Mapping[str, str] = field(default_factory=dict)
    command_for_rest: str = ""
    may_need_restart: bool = False

    @property
    def passes(self) -> bool:
        """Whether everything recovered. A drill that has refused nothing has no verdict."""
        has_verdict = any(row.outcome is Outcome.RECOVERED for row in self.rows)
        return has_verdict and all(row.passes for row in self.rows) and not self.final_problem
