"""The summary of a run."""

from forge.plan.reports.run import ActionTiming, RunOutcome
from forge.plan.values import Key
from forge.render.run import summary_lines
from forge.render.style import Style


def test_the_critical_path_names_each_stack_once():
    names = (
        "cluster/a",
        "step/a/base/01-manifest",
        "step/a/base/02-wait",
        "step/a/app/01-helm",
        "service/web",
    )
    keys = tuple(map(Key.parse, names))
    timings = {key: ActionTiming(n, n + 1, n + 1, keys[n - 1] if n else None) for n, key in enumerate(keys)}
    lines = summary_lines("up", RunOutcome(keys, {}, {}, timings), 5, Style(), verbose=True)
    assert "  critical path: cluster/a -> stack/a/base -> stack/a/app -> service/web" in lines
