"""Choose and order the faults of a sweep. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from forge.errors import UsageError

ORDER = ("pause", "partition", "kill", "stop")
"""Faults that close connections come last, because a lab that does not recover ends the sweep."""


@dataclass(frozen=True, slots=True)
class Experiment:
    """One fault on one target.

    target: as `fault list` writes it. label: the target's shortest unambiguous name.
    skip_reason: why the sweep leaves it out. is_outage_expected: `--expect` names it.
    aliases: further names of a service, such as its name in a Compose file.
    """

    fault: str
    target: str
    label: str
    skip_reason: str = ""
    is_outage_expected: bool = False
    aliases: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.fault}:{self.label}"

    @property
    def names(self) -> set[str]:
        """The ways to write its target."""
        parts = self.target.split("/")
        names = {self.target, self.label, parts[-1]}
        if len(parts) == 4:
            cluster, _namespace, kind, name = parts
            names.add(f"{cluster}/{kind}/{name}")
        return names

    def matches(self, pattern: str) -> bool:
        """Whether `[FAULT:]TARGET` selects it. Both parts may have wildcards."""
        fault, _, target = pattern.rpartition(":")
        # Every Compose service has an alias that starts with the project's name, so aliases match exactly.
        is_target = target in self.aliases or any(fnmatchcase(name, target) for name in self.names)
        return is_target and fnmatchcase(self.fault, fault or "*")


def select(
    possible: Sequence[Experiment], only: Sequence[str], skipped: Sequence[str], expected: Sequence[str]
) -> list[Experiment]:
    """Apply the command's patterns. Raises UsageError FG0780 for a pattern that matches nothing."""
    for pattern in (*only, *skipped, *expected):
        if not any(experiment.matches(pattern) for experiment in possible):
            raise _no_match(pattern, possible)
    selected = []
    for experiment in sorted(possible, key=lambda one: ORDER.index(one.fault)):
        if only and not any(map(experiment.matches, only)):
            continue
        reason = experiment.skip_reason
        if any(map(experiment.matches, skipped)):
            reason = "--skip names it"
        elif str(experiment) in only:
            reason = ""
        elif reason:
            reason += f"; to run it anyway, pass {experiment}"
        is_expected = any(map(experiment.matches, expected))
        selected.append(replace(experiment, skip_reason=reason, is_outage_expected=is_expected))
    return selected


def _no_match(pattern: str, possible: Sequence[Experiment]) -> UsageError:
    targets = ", ".join(dict.fromkeys(experiment.label for experiment in possible))
    faults = ", ".join(dict.fromkeys(experiment.fault for experiment in possible))
    return UsageError(
        "FG0780",
        f"{pattern!r} matches no fault of this lab",
        hint=f"write TARGET or FAULT:TARGET; targets: {targets or 'none'}; faults: {faults or 'none'}",
    )
