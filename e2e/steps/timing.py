"""Checks that measure how long the grid takes to react. The verdict compares each with its bound."""

import time

from e2e.bounds import Bound
from e2e.runner.propagation import deliveries
from e2e.runner.scenario import Check, CheckPending, Evidence, ScenarioContext, eventually
from e2e.steps.checks import OverlayCondition, overlay


def time_delivery(bound: Bound, claim: str, mismatch: OverlayCondition) -> Check:
    """Return a check that waits until the edge has a matching overlay, and records the time.

    The time runs from the latest fault, drain or restore to the edge's own timestamp of acceptance, and is
    judged against *bound*. *mismatch* returns None for a matching overlay.
    """

    def check(run: ScenarioContext) -> Evidence:
        since = run.marks[-1].at
        found = deliveries(tuple(run.revisions), since, lambda rendered: mismatch(rendered) is None)
        if not found:
            raise CheckPending(f"{overlay(claim, mismatch)(run).seen} has not reached the edge")
        first = found[0]
        run.measure(bound, first.accepted_at - since)
        run.measure(Bound.PROPAGATION, first.accepted_at - first.rendered_at)
        seen = f"revision {first.revision} at the edge after {first.accepted_at - since:.3f} s"
        return Evidence(claim, seen, {"revision": first.revision})

    return eventually(check, bound)


def time_until(bound: Bound, condition: Check) -> Check:
    """Return a check that retries *condition* until it passes, and records the time against *bound*.

    The time runs from the latest fault, drain or restore. Polling can only overstate it.
    """

    def check(run: ScenarioContext) -> Evidence:
        evidence = condition(run)
        run.measure(bound, time.time() - run.marks[-1].at)
        return evidence

    return eventually(check, bound)
