"""Decide the result of one outage from what was observed. No I/O.

An idle connection pool and a dead subscriber look the same: neither connects again. So a caller that stays
away gets no verdict, and only one that was seen to come back has recovered.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from forge.drill.outcomes import Doubt, Finding, Outage, PairOutcome, PairResult, TargetResult
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import RateLimit
from forge.fault_run.wording import ATTACH_AGAIN
from praxis_frozen import Frozen

_DECLARE_JOBS = "In forge.yaml, give a job `job: true`, and others `job: false`"
_KEEPS_FAILING = "it has connected again, but still logs errors, and logged none like them before the outage"
_ONLY_CHECKS = "each of its connections since may be one of its health check"
_ATTACH_AGAIN = (
    f"If that is a job, record it as one and drill again: {ATTACH_AGAIN}. "
    "If it should keep running, it has a recovery bug"
)


class Caller(Frozen):
    """What one caller of a dependency did around an outage.

    Attributes:
        dependency: The target's service, or another one to which the caller's traffic has stopped.
        had_connection: The caller has lost a lasting connection.
        may_be_hit: It called between the samples on both sides of the outage, or a stop has hidden its calls.
        has_called_during: It tried to call during the refusal, or only `Round.has_hit` can tell.
        has_returned: It has connected again. After a restart, this says whether it had done so before.
        is_connected: It has a connection to some replica of the dependency now.
        silence: How far its steady traffic has fallen, or an empty string.
        was_restarted: The search for a culprit has restarted it.
        why_spared: Why the refusal could not reach it, or an empty string.
        errors: The last error in its log.
        has_only_checks: It has made connections since, but all of them may be those of its health check.
        keeps_failing: It has connected again, and still logs errors at the end of the recovery time.
        had_connections, has_connections, absent_replicas, ends_with_error: As in `PairResult`.
    """

    name: str
    dependency: str
    had_connection: bool = False
    may_be_hit: bool = False
    has_called_during: bool = False
    has_returned: bool = False
    is_connected: bool = False
    silence: str = ""
    was_restarted: bool = False
    why_spared: str = ""
    errors: tuple[str, ...] = ()
    had_connections: int = 0
    has_connections: int = 0
    has_only_checks: bool = False
    keeps_failing: bool = False
    absent_replicas: tuple[str, ...] = ()
    ends_with_error: bool = False

    @property
    def stays_away(self) -> bool:
        return (self.had_connection or self.may_be_hit) and not self.has_returned

    @property
    def is_missed(self) -> bool:
        """Whether the caller's connection or its steady traffic has yet to come back."""
        return bool(self.silence) or self.stays_away


class Round(Frozen):
    """What was observed of one outage.

    Attributes:
        has_hit: The refusal has reset or refused a connection.
        lapse: Why the refusal ended early, or an empty string.
        has_target_crashed: The target itself exited, as a server may when its connections are reset. That
            ends the refusal early, but only after it has had its effect.
        damage: Why the system did not recover by itself, or an empty string.
        possible_jobs: The services that have exited with 0, and may just have finished their work.
        findings: The result of the search for the cause of the damage.
        is_cured: That search's restarts have made the system work again.
        unobserved: Why the calls to the target could not be seen in the end, or an empty string.
        failed_for_s: For how long requests kept failing after the restore.
        failing_caller: The caller through which requests failed during the outage, if that is known.
        fails_after_reconnecting: The damage remained although nothing had exited, and each caller was back.
        changed_addresses: A sentence for each address and published port that a stop has changed.
    """

    callers: Sequence[Caller] = ()
    has_hit: bool = True
    lapse: str = ""
    has_target_crashed: bool = False
    damage: str = ""
    possible_jobs: Sequence[str] = ()
    findings: Sequence[Finding] = ()
    is_cured: bool = False
    unobserved: str = ""
    failed_for_s: float = 0.0
    outage: Outage = Outage.REFUSAL
    fails_after_reconnecting: bool = False
    changed_addresses: Sequence[str] = ()
    failing_caller: str = ""


def why_no_verdict(seen: Round) -> str:
    """Return why an outage says nothing about recovery, or an empty string."""
    if seen.lapse and not seen.has_target_crashed:
        return seen.lapse
    if isinstance(seen.damage, RateLimit):
        return seen.damage
    jobs = ", ".join(seen.possible_jobs)
    if jobs and seen.damage:
        return f"{jobs} exited with 0, and was not restarted. {_ATTACH_AGAIN}"
    if jobs:
        return f"{jobs} exited with 0. {_DECLARE_JOBS}"
    if seen.unobserved and not seen.damage and any(caller.is_missed for caller in seen.callers):
        return f"its callers could not be seen: {seen.unobserved}"
    return ""


def judge(so_far: TargetResult, seen: Round) -> TargetResult:
    """Return a target's result after one more outage."""
    affected = set(so_far.affected)
    if seen.has_hit or seen.has_target_crashed:
        affected |= {one.name for one in seen.callers if one.had_connection}
        # A stopped target counts no calls, so a poller may have slept through the stop.
        if seen.outage is not Outage.STOP:
            affected |= {one.name for one in seen.callers if one.has_called_during}
    returned = frozenset(one.name for one in seen.callers if one.has_returned)
    result = replace(so_far, affected=frozenset(affected), returned=returned)
    reasons = _reasons_for_no_verdict(so_far, seen)
    if reasons and so_far.findings:
        return result.with_notes(*reasons)
    if reasons:
        pairs = _pairs(so_far, seen, affected, is_judged=False)
        return replace(result, outcome=Outcome.NOT_JUDGED, pairs=pairs).with_notes(*reasons)
    seen = replace(seen, findings=_all_findings(so_far, seen))
    result = replace(result, pairs=_pairs(so_far, seen, affected, is_judged=True))
    if seen.damage or seen.findings:
        return replace(result, outcome=Outcome.BROKEN, findings=tuple(seen.findings))
    if result.doubts:
        return replace(result, outcome=Outcome.NOT_JUDGED).with_notes(*seen.changed_addresses)
    if not any(pair.outcome is PairOutcome.RECOVERED for pair in result.pairs):
        return replace(result, outcome=Outcome.SKIPPED)
    slowest_s = max(so_far.recovered_after_s, seen.failed_for_s)
    return replace(result, outcome=Outcome.RECOVERED, recovered_after_s=slowest_s)


def needs_another_outage(seen: Round) -> bool:
    """Whether a further outage can show anything. Some clients recover once, and then never again."""
    if why_no_verdict(seen) or seen.damage:
        return False
    return any(one.has_returned and not one.silence and not one.keeps_failing for one in seen.callers)


def _reasons_for_no_verdict(so_far: TargetResult, seen: Round) -> list[str]:
    """Return the notes of an outage that proves nothing, or an empty list."""
    if why := why_no_verdict(seen):
        return [why, *seen.changed_addresses]
    # A restart of a caller seems to cure a store that was only slow to start, or refills an empty one.
    has_check = so_far.target.part.has_health_check
    if seen.outage is not Outage.STOP or not seen.fails_after_reconnecting or (seen.is_cured and has_check):
        return []
    name = so_far.target.label
    reasons = [f"each caller reconnected after the stop, but {seen.damage}"]
    for finding in seen.findings:
        reasons += [*finding.errors, *finding.notes]
    advice = "" if has_check else "; give it a health check that passes only once it can serve"
    return [*reasons, *seen.changed_addresses, f"{name} may be empty or still starting{advice}"]


def _all_findings(so_far: TargetResult, seen: Round) -> list[Finding]:
    """Return the earlier findings, and those of this outage that name another service."""
    known = {finding.service for finding in so_far.findings}
    new = [replace(one, after=seen.outage) for one in seen.findings if one.service not in known]
    if new:
        last = new.pop()
        new.append(replace(last, notes=(*last.notes, *(f"{one}." for one in seen.changed_addresses))))
    return [*so_far.findings, *new]


def _pairs(
    so_far: TargetResult, seen: Round, affected: Collection[str], *, is_judged: bool
) -> tuple[PairResult, ...]:
    dependency = so_far.target.part.service
    # A caller that stayed away has no connection left to lose, so a later outage cannot clear it.
    pairs = {pair.key: pair for pair in so_far.doubts}
    recovered = {pair.caller for pair in so_far.pairs if pair.outcome is PairOutcome.RECOVERED}
    failed = {seen.failing_caller, *(pair.caller for pair in so_far.pairs if pair.had_failures)}
    had_connections = {pair.key: pair.had_connections for pair in so_far.pairs}
    for caller in sorted(seen.callers, key=lambda one: one.dependency != dependency):
        outcome, detail = _outcome(caller, seen, affected, is_judged=is_judged)
        # The second outage may miss a caller that calls rarely, or has moved to another replica.
        if outcome is PairOutcome.NOT_TESTED and caller.name in recovered:
            outcome, detail = PairOutcome.RECOVERED, ""
        if caller.dependency != dependency:
            own = pairs.get((caller.name, dependency))
            is_explained = own is not None and (own.is_in_doubt or own.outcome is PairOutcome.BROKEN)
            if is_explained or outcome is not PairOutcome.WENT_QUIET:
                continue
        pair = PairResult(
            caller.name,
            caller.dependency,
            outcome,
            detail,
            caller.errors,
            is_quiet=bool(caller.silence),
            was_restarted=caller.was_restarted,
            after=seen.outage,
            had_connections=had_connections.get((caller.name, caller.dependency)) or caller.had_connections,
            has_connections=caller.has_connections,
            doubt=_doubt(caller, outcome) if is_judged else None,
            absent_replicas=caller.absent_replicas,
            ends_with_error=caller.ends_with_error,
            had_failures=caller.name in failed,
        )
        if pair.key not in pairs or outcome is PairOutcome.BROKEN:
            pairs[pair.key] = pair
    return tuple(pairs[key] for key in sorted(pairs))


def _doubt(caller: Caller, outcome: PairOutcome) -> Doubt | None:
    """Return why a pair without a verdict is in doubt, if its outcome does not say so."""
    if outcome is not PairOutcome.NOT_JUDGED or caller.was_restarted:
        return None
    if caller.keeps_failing:
        return Doubt.KEEPS_FAILING
    return Doubt.ONLY_CHECKS if caller.stays_away and caller.has_only_checks else None


def _outcome(
    caller: Caller, seen: Round, affected: Collection[str], *, is_judged: bool
) -> tuple[PairOutcome, str]:
    """Return the outcome of one pair, with its reason."""
    is_away = not caller.has_returned
    is_silent_poller = bool(caller.silence) and not caller.had_connection
    rules = (
        (caller.why_spared, PairOutcome.NOT_TESTED, caller.why_spared),
        (not is_judged, PairOutcome.NOT_JUDGED, ""),
        (any(one.service == caller.name for one in seen.findings), PairOutcome.BROKEN, ""),
        (caller.was_restarted and is_away, PairOutcome.DID_NOT_RECONNECT, ""),
        (caller.was_restarted, PairOutcome.NOT_JUDGED, "it was restarted"),
        (caller.keeps_failing, PairOutcome.NOT_JUDGED, _KEEPS_FAILING),
        (caller.stays_away and caller.has_only_checks, PairOutcome.NOT_JUDGED, _ONLY_CHECKS),
        (caller.stays_away and not is_silent_poller, PairOutcome.DID_NOT_RECONNECT, ""),
        (seen.damage and not seen.is_cured, PairOutcome.NOT_JUDGED, "the system stayed broken"),
        (caller.silence, PairOutcome.WENT_QUIET, caller.silence),
        (is_away and caller.is_connected, PairOutcome.NOT_TESTED, "it uses another replica; drill that one"),
        (is_away, PairOutcome.NOT_TESTED, "it did not call again"),
        (caller.name not in affected, PairOutcome.NOT_TESTED, "it did not call during the refusal"),
    )
    for applies, outcome, reason in rules:
        if applies:
            return outcome, reason
    return PairOutcome.RECOVERED, ""
