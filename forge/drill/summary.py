"""Word the lines below a drill's table: its findings, its doubts, and what it has tested. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from forge.drill.outcomes import DrillResult, Finding, PairOutcome, PairResult, TargetResult
from forge.drill.targets import shown_name
from forge.fault_run.outcome import Outcome
from forge.fault_run.wording import printable
from forge.plan.faults.calls import HOST

_LISTS = {
    "Recovered": (PairOutcome.RECOVERED,),
    "Did not recover": (PairOutcome.BROKEN,),
    "Not shown to recover": (PairOutcome.DID_NOT_RECONNECT, PairOutcome.WENT_QUIET, PairOutcome.NOT_JUDGED),
}


def summary_lines(result: DrillResult) -> Iterator[str]:
    """Yield the lines below the table, which end with the verdict and any advice for a broken system."""
    for row in result.rows:
        for finding in row.findings:
            yield from finding_lines(row, finding, result)
        if row.findings:
            yield f"  To repeat it: {result.repeat_commands[row.target.label]}"
            yield ""
        for pair in row.doubts:
            yield from doubt_lines(row, pair, result)
            yield ""
    yield from _closing_lists(result)
    if result.serial_limit_s is not None:
        yield (
            f"The page is too slow for the usual rate, so requests went one at a time, with a limit of "
            f"{result.serial_limit_s:.3g} s. That can miss a leak in a connection pool."
        )
    yield verdict_line(result)
    if result.final_problem:
        yield f"The system does not work now: {printable(result.final_problem)}"
    if result.repair_command:
        yield f"To fix it, run {result.repair_command}."
    if result.command_for_rest:
        yield f"Once it works, drill the remaining targets: {result.command_for_rest}"
    if result.may_need_restart:
        yield "With --restart, the drill restarts the suspects itself to find the culprit, and goes on."


def finding_lines(row: TargetResult, finding: Finding, result: DrillResult) -> list[str]:
    again = " a second time" if row.refusals > 1 else ""
    subject = _subject(finding.service, result) or "The system"
    headline = f"{subject} never recovered after {row.target.label} refused connections{again}."
    if finding.suspects:
        headline += f" Suspects: {', '.join(result.graph.with_sidecars(finding.suspects))}"
    return [headline, *_indented((finding.symptom, *finding.errors, *finding.notes))]


def doubt_lines(row: TargetResult, pair: PairResult, result: DrillResult) -> list[str]:
    """Say that a caller stayed away or went quiet, and how the user can find out whether it is broken."""
    headline = (
        f"{_subject(pair.caller, result)} {doubt_text(pair)} after {row.target.label} refused connections."
    )
    details = [*filter(None, [pair.detail]), *pair.errors]
    if pair.was_restarted:
        details.append("The drill has restarted it.")
    elif not result.is_left_broken_by(row):
        details.append(_restart_advice(pair.caller, result))
    # Beside a finding, a restarted caller was only a suspect, and a broken system has advice of its own.
    if not (row.findings and (pair.was_restarted or result.is_left_broken_by(row))):
        headline += " It may be idle, or broken."
        details.append("To find out, drill with a --url or a --command that fails without it.")
        if result.can_skip(pair):
            flag = f"--skip {shown_name(pair.caller)}@{pair.dependency}"
            details.append(f"To leave it out, and its connections alone, add {flag}")
    return [headline, *_indented(details)]


def doubt_text(pair: PairResult) -> str:
    return "went quiet" if pair.outcome is PairOutcome.WENT_QUIET else "did not reconnect"


def _restart_advice(caller: str, result: DrillResult) -> str:
    advice = "If it is broken, the next drill will not see it. So first"
    if caller not in result.restart_commands:
        return f"{advice} restart {'that program on this machine' if caller == HOST else 'it'}."
    why_not = result.graph.why_no_restart(caller)
    caution = f" Take care: {why_not}." if why_not else ""
    return f"{advice} run {result.restart_commands[caller]}.{caution}"


def _subject(service: str, result: DrillResult) -> str:
    """Name a service, or all that share its address, because their connections look the same."""
    return " or ".join(map(shown_name, result.graph.with_sidecars([service])))


def _indented(details: Iterable[str]) -> list[str]:
    return [f"  {printable(detail)}" for detail in details]


def _closing_lists(result: DrillResult) -> Iterator[str]:
    pairs = result.pairs
    for title, outcomes in _LISTS.items():
        if listed := [str(pair) for pair in pairs if pair.outcome in outcomes]:
            yield f"{title}: {', '.join(listed)}."
    untested = [(str(pair), pair.detail) for pair in pairs if pair.outcome is PairOutcome.NOT_TESTED]
    # An entry point or a worker is not meant to be called, and the pairs already speak for it.
    in_pairs = {pair.caller for pair in pairs} | {pair.dependency for pair in pairs}
    for name, reason in result.untested.items():
        if result.graph.callers(name) or name in result.graph.unobserved or name not in in_pairs:
            untested.append((name, reason))
    for cluster in result.clusters:
        command = f"praxis-forge fault partition WORKLOAD --peer {cluster}/api"
        untested.append((f"the API server of {cluster}", f"try `{command}`"))
    by_reason: dict[str, list[str]] = {}
    for name, reason in untested:
        by_reason.setdefault(reason, []).append(name)
    for reason, names in by_reason.items():
        yield f"Not tested: {', '.join(names)} ({printable(reason)})."


def verdict_line(result: DrillResult) -> str:
    outcomes = [row.outcome for row in result.rows]
    judged = outcomes.count(Outcome.BROKEN) + outcomes.count(Outcome.RECOVERED)
    if not outcomes:
        return (
            "There is no target, and so no verdict. Use a --url or a --command that needs a dependency. "
            "Only calls over TCP are seen."
        )
    if Outcome.BROKEN in outcomes:
        return f"{outcomes.count(Outcome.BROKEN)} of {judged} drilled targets left something broken."
    if not result.passes:
        return f"{judged} of {len(outcomes)} targets were judged, so there is no verdict."
    return "The tested callers recovered by themselves. Hangs, lost work and start-up order were not tested."
