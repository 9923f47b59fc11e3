"""Dropped stack steps are removed after the remaining ones are applied."""

from forge.plan.causes import Reason, because
from forge.plan.order import order
from forge.plan.reports.text import need_text
from forge.plan.values import Change, Desired, Key, Need, Verb


def test_a_step_is_removed_after_steps_that_may_adopt_its_objects() -> None:
    changes = [
        Change(Verb.REMOVE, Key("step", "east/base/01-manifest"), because(Reason.UNDECLARED)),
        Change(Verb.CREATE, Key("step", "east/base/02-manifest"), because(Reason.NOT_FOUND)),
        Change(Verb.UPDATE, Key("step", "east/site/01-exec"), because(Reason.EDITED)),
        Change(Verb.KEEP, Key("step", "east/site/02-wait"), because(Reason.PRESENT)),
        Change(Verb.CREATE, Key("step", "west/base/02-manifest"), because(Reason.NOT_FOUND)),
        Change(Verb.REMOVE, Key("step", "west/old/01-wait"), because(Reason.UNDECLARED)),
        Change(Verb.REMOVE, Key("service", "web"), because(Reason.UNDECLARED)),
    ]
    assert [f"{s.change.key} <- {', '.join(map(need_text, s.after))}" for s in order(changes, {})] == [
        "step/east/base/02-manifest <- ",
        "step/east/site/01-exec <- ",
        "step/west/base/02-manifest <- ",
        "service/web <- ",
        "step/east/base/01-manifest <- step/east/base/02-manifest, step/east/site/01-exec",
        "step/west/old/01-wait <- step/west/base/02-manifest",
    ]


def test_steps_stay_in_order_across_an_unchanged_step() -> None:
    first, kept, last = (
        Key("step", f"east/base/{name}") for name in ("01-manifest", "02-service", "03-wait")
    )
    needs = {first: (), kept: (Need(first),), last: (Need(kept),)}
    desired = {key: Desired(key, "", "", None, needs[key]) for key in needs}
    changes = [Change(Verb.KEEP if key == kept else Verb.UPDATE, key) for key in needs]
    assert [step.after for step in order(changes, desired)] == [(), (Need(first),)]
