"""Which connections show that a caller was cut off, and that it has come back."""

from dataclasses import replace

import pytest

from forge.drill.callers import Looks, describe, exposed_to_a_stop, had_lasting_connection, has_returned
from forge.drill.steady import Sample
from forge.drill.targets import choose_targets
from forge.plan.faults.calls import HOST, Call, CallActivity, CallSnapshot
from tests.forge.fault_run.graphs import graph, part

CALLS = f"web-1>db-1 web-2>db-1 web-1>db-2 cron>db-1 worker-1>db-1 worker-2>db-1 {HOST}>db-1"
GRAPH = graph(CALLS, part("worker-1", runs_checks=True), part("web-1", runs_checks=True), short=["cron>db-1"])
REQUESTS = Call(HOST, "web-1", 80)
(DB_1,), _ = choose_targets(GRAPH, ["db"], [])


def looks(call, *samples):
    """Each sample is the count of connections, and then the open ones' ports. They are 3 s apart."""
    made = []
    for index, (count, *ports) in enumerate(samples):
        activity = CallActivity(frozenset(ports), packets=count, connections=count)
        made.append(
            Sample(3 * index, CallSnapshot({Call(*call.split(">"), 80): activity, REQUESTS: CallActivity()}))
        )
    return Looks(*made[:3], made[2], made[3:])


@pytest.mark.parametrize(
    ("call", "earlier", "before", "expected"),
    [
        pytest.param("web-1>db-1", [1], [2], True, id="a pool that has renewed its connection"),
        pytest.param("web-1>db-1", [1], [], True, id="a connection that has gone since the baseline"),
        pytest.param("web-1>db-2", [1], [1], False, id="a connection to another replica"),
        pytest.param("cron>db-1", [], [1], False, id="a call in progress"),
        pytest.param("cron>db-1", [1], [1], True, id="a connection that is younger than the baseline"),
    ],
)
def test_a_lasting_connection(call, earlier, before, expected):
    seen = looks(call, [1, *earlier], [1, *before], [1], [1])
    assert had_lasting_connection(GRAPH.service_of(call.split(">")[0]), DB_1, GRAPH, seen) == expected


@pytest.mark.parametrize(
    ("call", "since_reset", "expected"),
    [
        pytest.param("web-1>db-1", [[1], [1], [1]], False, id="it stays away"),
        pytest.param("web-1>db-1", [[1], [9], [9]], False, id="it tries only during the refusal"),
        pytest.param("web-1>db-1", [[1], [9], [10]], True, id="a short call after the restore"),
        pytest.param("web-1>db-1", [[1], [9, 2], [9, 2]], True, id="it is back before the first look"),
        pytest.param("web-2>db-1", [[1], [1], [2, 2]], True, id="one replica of the caller is enough"),
        pytest.param("web-1>db-2", [[2, 2], [2, 2], [2, 2]], True, id="it moves to another replica at once"),
        pytest.param("web-1>db-2", [[1], [5], [5]], True, id="short calls to another replica"),
        pytest.param(
            "web-1>db-2", [[1, 1], [1, 1], [1, 1]], False, id="an old connection to another replica"
        ),
        pytest.param("cron>db-1", [[1], [1], [2]], True, id="a worker that never keeps a connection"),
        pytest.param("worker-1>db-1", [[1], [1], [2, 2], [3]], False, id="a dead worker's health check"),
        pytest.param("worker-2>db-1", [[1], [1], [2, 2], [3]], True, id="a job of a worker without one"),
        pytest.param("worker-1>db-1", [[1], [2, 2], [2, 2], [2, 2]], True, id="a worker that is back"),
        pytest.param(f"{HOST}>db-1", [[1], [2, 2], [3, 3], [4, 4]], False, id="the drill's own requests"),
        pytest.param(f"{HOST}>db-1", [[1], [2, 2], [2, 2], [2, 2]], True, id="a program on this machine"),
    ],
)
def test_a_return(call, since_reset, expected):
    seen = looks(call, [1, 1], [1, 1], *since_reset)
    assert has_returned(GRAPH.service_of(call.split(">")[0]), DB_1, GRAPH, seen) == expected


def together(first, second):
    def both(one, other):
        return Sample(one.at, CallSnapshot({**one.snapshot.calls, **other.snapshot.calls}))

    around = [(one.earlier, one.before, one.after_reset, one.before_restore) for one in (first, second)]
    return Looks(*map(both, *around, strict=False), list(map(both, first.later, second.later, strict=False)))


@pytest.mark.parametrize(("service", "expected"), [("web", True), ("worker", False)])
def test_only_a_servers_replica_may_stay_away(service, expected):
    back = looks(f"{service}-1>db-1", [1, 1], [1, 1], [1], [2, 2], [2, 2], [2, 2])
    away = looks(f"{service}-2>db-1", [1, 1], [1, 1], [1], [1], [1], [1])
    assert has_returned(service, DB_1, GRAPH, together(back, away)) == expected


def test_a_caller_that_has_moved_to_another_replica_loses_nothing():
    left = looks("web-1>db-1", [1], [1], [1], [1])
    moved = looks("web-1>db-2", [1, 1], [1, 1], [1, 1], [1, 1])
    assert not had_lasting_connection("web", DB_1, GRAPH, together(left, moved))


@pytest.mark.parametrize(
    ("regular", "last_count", "is_missed"),
    [({("cron", "db")}, 1, True), ({("cron", "db")}, 2, False), (set(), 1, False)],
    ids=["a regular caller stops", "it calls again", "an occasional caller stops"],
)
def test_only_a_regular_caller_without_a_lasting_connection_is_missed(regular, last_count, is_missed):
    seen = looks("cron>db-1", [1], [1], [1], [1], [last_count])
    assert [one.is_missed for one in describe(DB_1, GRAPH, seen, {}, regular) if one.name == "cron"] == [
        is_missed
    ]


def described(name, seen, unseen=()):
    return next(one for one in describe(DB_1, GRAPH, seen, {}, (), unseen) if one.name == name)


@pytest.mark.parametrize(
    ("counts", "unseen", "stays_away"),
    [
        pytest.param([1, 1, 1, 1, 1], (), False, id="the outage misses it"),
        pytest.param([0, 1, 1, 1, 1], (), False, id="its last call was before the outage"),
        pytest.param([1, 1, 2, 2, 2], (), True, id="it calls while the refusal is being made"),
        pytest.param([1, 1, 1, 2, 2], (), True, id="it calls just before the restore"),
        pytest.param([1, 1, 2, 2, 3], (), False, id="it calls again"),
        pytest.param([1, 1, 1, 1, 1], ("cron",), True, id="a stopped target cannot count its call"),
        pytest.param([1, 1, 1, 1, 2], ("cron",), False, id="it calls again after a stop"),
    ],
)
def test_a_poller_that_was_hit_must_call_again(counts, unseen, stays_away):
    seen = looks("cron>db-1", *([count] for count in counts))
    assert described("cron", seen, unseen).stays_away == stays_away


def test_a_stop_may_kill_each_caller_that_keeps_running():
    assert exposed_to_a_stop(DB_1, GRAPH, periodic={"cron"}) == {"web", "worker"}


def test_a_stop_does_not_hit_a_caller_that_has_moved_to_another_replica():
    moved = looks("web-1>db-2", [1, 1], [1, 1], [1, 1], [1, 1])
    assert not described("web", moved, ("web",)).stays_away


@pytest.mark.parametrize(("name", "counts"), [("worker", (2, 1)), ("web", (0, 0))])
def test_only_a_workers_lasting_connections_are_counted(name, counts):
    caller = described(name, looks(f"{name}-2>db-1", [2, 1, 2], [3, 1, 2, 3], [3], [4, 4]))
    assert (caller.had_connections, caller.has_connections) == counts


@pytest.mark.parametrize(("at_its_end", "expected"), [(5, False), (6, True)])
def test_only_an_attempt_between_the_reset_and_the_restore_has_met_the_refusal(at_its_end, expected):
    seen = looks("cron>db-1", [1], [2], [5], [at_its_end], [9])
    seen = replace(seen, before_restore=seen.later[0], later=seen.later[1:])
    (cron,) = (one for one in describe(DB_1, GRAPH, seen, {}, ()) if one.name == "cron")
    assert cron.has_called_during == expected
