"""Which resources a plan lists."""

import pytest

from forge.plan.causes import ChangeCause, Reason, because
from forge.plan.details import reported
from forge.plan.values import Action, Change, Key, Plan, Verb
from forge.render.causes import cause_text
from forge.render.plan import plan_lines
from forge.render.style import Style


@pytest.mark.parametrize(("changed", "is_verbose", "listed"), [(1, False, 1), (0, False, 0), (1, True, 4)])
def test_unchanged_resources_do_not_bury_a_change(changed, is_verbose, listed):
    kept = 3
    steps = (Action(Change(Verb.CREATE, Key("service", "new"), because(Reason.NOT_FOUND))),) * changed
    others = tuple(Change(Verb.KEEP, Key("service", f"s{n}"), because(Reason.RUNNING)) for n in range(kept))
    *rows, totals = plan_lines(Plan("lab", "embedded", steps, others), Style(), with_kept=is_verbose)
    assert len(rows) == listed
    assert str(kept) in totals


@pytest.mark.parametrize("reason", Reason)
def test_every_reason_has_words_in_which_values_stay_text(reason):
    cause = ChangeCause(reason, ("{0}", "{1}"), reported("{0}"))
    text = cause_text(Change(Verb.KEEP, Key("service", "web"), (cause,)))
    assert text
    assert text.count("{") == text.count("{0}") + text.count("{1}")
