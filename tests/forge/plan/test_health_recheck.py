"""`up` trusts an earlier health check only while neither the service nor its clusters have restarted."""

import pytest

from forge.plan.diff import diff
from forge.plan.values import Desired, Key, Need, Phase, Verb
from forge.render.causes import cause_text
from tests.forge.kit.plans import ME, live, record, service

CLUSTER = Desired(Key("cluster", "east"), "east", "f", None)
STEP = Desired(Key("step", "east/a/01-manifest"), "", "f", None, needs=(Need(CLUSTER.key),), in_place=True)
EDGE = service("edge", health=True, needs=(Need(STEP.key),))
ALL = (CLUSTER, STEP, EDGE, service("apart", health=True), service("unchecked", needs=(Need(STEP.key),)))


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (live(EDGE, started_at=0.5), []),
        (live(EDGE, started_at=2.0), [("edge", "restarted since its last health check")]),
        (live(CLUSTER, Phase.STOPPED), [("edge", "cluster/east starts")]),
    ],
)
def test_which_services_are_checked_again(found, expected):
    observed = {d.key: live(d) for d in ALL} | {found.key: found}
    changes = diff(ME, ALL, observed, {d.key: record(d) for d in ALL})
    assert [(c.key.name, cause_text(c)) for c in changes if c.verb is Verb.WAIT] == expected
