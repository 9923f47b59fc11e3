"""Checks that measure a promised time. The verdict compares each measurement with its bound."""

from __future__ import annotations

import time

from e2e.bounds import Bound
from e2e.runner.propagation import deliveries
from e2e.runner.scenario import Evidence, NotYet, Run, Show, eventually
from e2e.steps.checks import Holds, overlay


def delivered(bound: Bound, claim: str, holds: Holds) -> Show:
    """Measure from the latest fault until the edge has a matching overlay, by component timestamps."""

    def show(run: Run) -> Evidence:
        since = run.marks[-1].at
        found = deliveries(tuple(run.revisions), since, lambda rendered: holds(rendered) is None)
        if not found:
            raise NotYet(f"{overlay(claim, holds)(run).seen} has not reached the edge")
        first = found[0]
        run.measure(bound, first.accepted_at - since)
        run.measure(Bound.PROPAGATION, first.accepted_at - first.rendered_at)
        seen = f"revision {first.revision} at the edge after {first.accepted_at - since:.3f} s"
        return Evidence(claim, seen, {"revision": first.revision})

    return eventually(show, bound)


def observed(bound: Bound, check: Show) -> Show:
    """Measure from the latest fault until *check* passes. Polling can only overstate the time."""

    def show(run: Run) -> Evidence:
        evidence = check(run)
        run.measure(bound, time.time() - run.marks[-1].at)
        return evidence

    return eventually(show, bound)
