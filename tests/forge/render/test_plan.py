"""Which resources a plan lists."""

import pytest

from forge.plan.values import Action, Change, Key, Plan, Verb
from forge.render.plan import plan_lines
from forge.render.style import Style


@pytest.mark.parametrize(("changed", "is_verbose", "listed"), [(1, False, 1), (0, False, 0), (1, True, 4)])
def test_unchanged_resources_do_not_bury_a_change(changed, is_verbose, listed):
    kept = 3
    steps = (Action(Change(Verb.CREATE, Key("service", "new"), "not found")),) * changed
    others = tuple(Change(Verb.KEEP, Key("service", f"s{n}"), "running") for n in range(kept))
    *rows, totals = plan_lines(Plan("lab", "embedded", steps, others), Style(), with_kept=is_verbose)
    assert len(rows) == listed
    assert str(kept) in totals
