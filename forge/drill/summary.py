"""Word the lines below a drill's table: its findings, its doubts, and what it has tested. No I/O."""

from collections.abc import Collection, Iterable, Iterator

from forge.drill.outcomes import Doubt, DrillResult, Finding, Outage, PairOutcome, PairResult, TargetResult
from forge.drill.targets import Target, shown_name
from forge.drill.unseen import unseen_recoveries, unseen_services
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import RateLimit
from forge.fault_run.wording import printable
from forge.plan.faults.calls import HOST

_LISTS = {
    "Did not recover": (PairOutcome.BROKEN,),
    "Not shown to recover": (PairOutcome.DID_NOT_RECONNECT, PairOutcome.WENT_QUIET, PairOutcome.NOT_JUDGED),
}


def summary_lines(result: DrillResult) -> Iterator[str]:
    """Yield the lines below the table, which end with the verdict and any advice for a broken system."""
    for row in result.rows:
        yield from finding_lines(row, result)
        if row.findings:
            yield f"  To repeat it: {result.repeat_commands[row.target.label]}"
            yield ""
        for pair in separate_doubts(row):
            yield from doubt_lines(row, pair, result)
            yield ""
    yield from _closing_lists(result)
    if result.passes and (unseen := unseen_recoveries(result)):
        yield f"Running, but not seen to recover: {', '.join(unseen)}."
    for row in result.rows:
        if row.stops and row.target.part.why_emptied:
            yield f"{row.target.label} came back empty, because {row.target.part.why_emptied}."
    if result.serial_limit_s is not None:
        yield (
            f"The page is too slow for the usual rate, so requests went one at a time, with a limit of "
            f"{result.serial_limit_s:.3g} s. That can miss a leak in a connection pool."
        )
    yield verdict_line(result)
    if result.final_problem and not isinstance(result.final_problem, RateLimit):
        yield f"The system does not work now: {printable(result.final_problem)}"
    if result.repair_command:
        yield f"To fix it, run {result.repair_command}."
    if result.command_for_rest:
        yield f"Once it works, drill the remaining targets: {result.command_for_rest}"
    if result.may_need_restart:
        yield "With --restart, the drill restarts the suspects itself to find the culprit, and goes on."


def finding_lines(row: TargetResult, result: DrillResult) -> list[str]:
    """Return a headline and its details for each of a row's findings."""
    lines = []
    for finding in row.findings:
        subject = _subject(finding.service, result) or "The system"
        errors = finding.errors
        if absent := _only_absent_suspect(row, finding):
            subject = f"{_subject(absent.caller, result)} did not reconnect, and the system"
            errors = absent.errors or errors
        headline = f"{subject} never recovered after {row.target.label} {finding.after}."
        if finding.suspects:
            headline += f" Suspects: {', '.join(result.graph.with_sidecars(finding.suspects))}"
        lines += [headline, *_indented((finding.symptom, *errors, *finding.notes))]
    return lines


def _only_absent_suspect(row: TargetResult, finding: Finding) -> PairResult | None:
    """Return the one caller that did not reconnect, if it is a suspect of a finding without a culprit."""
    absent = [pair for pair in row.doubts if pair.outcome is PairOutcome.DID_NOT_RECONNECT]
    # A caller that has been away since an earlier outage was not needed then.
    if len(absent) == 1 and absent[0].caller in finding.suspects and absent[0].after is finding.after:
        return absent[0]
    return None


def separate_doubts(row: TargetResult) -> list[PairResult]:
    """Return the pairs in doubt that no finding's headline names."""
    named = [_only_absent_suspect(row, finding) for finding in row.findings]
    return [pair for pair in row.doubts if pair not in named]


def doubt_lines(row: TargetResult, pair: PairResult, result: DrillResult) -> list[str]:
    """Say that a caller stayed away or went quiet, and how the user can find out whether it is broken."""
    headline = f"{_subject(pair.caller, result)} {doubt_text(pair)} after {row.target.label} {pair.after}."
    details = [pair.detail] if pair.detail else []
    details += [line for line in pair.errors if not any(line in one.errors for one in row.findings)]
    if pair.was_restarted:
        details.append("The drill has restarted it.")
    elif not result.is_left_broken_by(row):
        details.append(_restart_advice(pair.caller, result))
    # Beside a finding, a restarted caller was only a suspect, and a broken system has advice of its own.
    if row.findings and (pair.was_restarted or result.is_left_broken_by(row)):
        return [headline, *_indented(details)]
    return [f"{headline} {_suspicion(pair)}", *_indented([*details, *_ways_on(pair, result)])]


def _suspicion(pair: PairResult) -> str:
    if pair.doubt is Doubt.KEEPS_FAILING:
        return "It is probably broken."
    if pair.ends_with_error:
        return "Its last log line is a connection error, so it is probably broken."
    return "It may be idle, or broken."


def _ways_on(pair: PairResult, result: DrillResult) -> Iterator[str]:
    """Yield the advice on how to get a verdict for a caller in doubt."""
    graph = result.graph
    is_presumed = pair.caller in graph.services_of(call.caller for call in graph.presumed)
    if is_presumed:
        yield "It has no port and called nobody at first, so it counts as a caller of what it depends on."
    if pair.doubt is Doubt.KEEPS_FAILING:
        yield "If its errors stop later, add a longer --recovery."
    else:
        yield "To find out, drill with a --url or a --command that fails without it."
    if pair.outcome is PairOutcome.DID_NOT_RECONNECT or pair.doubt is Doubt.ONLY_CHECKS:
        yield "If it calls only now and then, add a --recovery that is longer than its interval."
    if pair.outcome is PairOutcome.DID_NOT_RECONNECT and pair.after is Outage.STOP and not is_presumed:
        yield "If it calls only as it starts, as for a migration, drill once that is over."
    if result.can_skip(pair):
        yield f"To leave it out, add --skip {shown_name(pair.caller)}@{pair.dependency}"


def doubt_text(pair: PairResult) -> str:
    if pair.doubt is not None:
        return pair.doubt.value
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
    # A pass lists these callers below, since a new connection says too little about them.
    unseen = unseen_services(result) if result.passes else ()
    returned = [pair for pair in pairs if pair.outcome is PairOutcome.RECOVERED]
    returned = [pair for pair in returned if pair.had_failures or pair.caller not in unseen]
    for verb in ("recovered", "reconnected"):
        if listed := [str(pair) for pair in returned if pair.verb == verb]:
            yield f"{verb.capitalize()}: {', '.join(listed)}."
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
        return "Recovery was not shown for every target, so there is no verdict."
    verbs = {pair.verb for pair in result.pairs if pair.outcome is PairOutcome.RECOVERED}
    came_back = " or ".join(sorted(verbs, reverse=True))
    return f"The tested callers {came_back} by themselves. {_scope_of_a_pass(result)}"


def _scope_of_a_pass(result: DrillResult) -> str:
    others = "Hangs, lost work and start-up order were not tested."
    if result.command_for_stops:
        restart = f"Connection resets were tested, and a restart was not: {result.command_for_stops}"
        return f"{others} {restart}"
    stopped = ", ".join(row.target.label for row in result.rows if row.stops)
    spared = ", ".join(row.target.label for row in result.rows if not row.stops)
    tested = f"Connection resets and a restart of {stopped}" if stopped else "Connection resets"
    return f"{others} {tested} were tested" + (f", and a restart of {spared} was not." if spared else ".")


def opening_lines(result: DrillResult, stopped: Collection[Target], hold_s: float) -> Iterator[str]:
    """Yield what the drill is about to do to its targets, and what that can lose."""
    aborts = "Open transactions will be aborted."
    if result.command_for_stops:
        yield f"Each target refuses its callers twice for {hold_s:g} s. {aborts}"
        return
    yield f"Each target refuses its callers for {hold_s:g} s. {aborts}"
    targets = [row.target for row in result.rows]
    if names := ", ".join(target.label for target in targets if target in stopped):
        yield f"The drill then stops and starts {names}."
    for target in targets:
        service = target.part.service
        skipped = sorted(shown_name(caller) for caller, dependency in result.spared if dependency == service)
        if target not in stopped:
            why = result.graph.why_no_restart(service)
            yield f"{target.label} is not stopped, because {why}. It refuses its callers twice instead."
            continue
        if target.part.why_emptied:
            yield f"{target.label} will come back empty, because {target.part.why_emptied}."
        if skipped:
            yield f"The stop of {target.label} also cuts off {', '.join(skipped)}, which --skip names."
