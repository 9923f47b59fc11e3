"""Plan steps are sorted topologically and wait only for pending dependencies."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.plan.causes import Reason, because
from forge.plan.order import order, removal_order
from forge.plan.values import Action, Change, Condition, Desired, Key, Need, Plan, Verb
from tests.forge.kit.plans import NET, need, network, plan_text, service, svc


def test_dependencies_come_first_with_their_conditions() -> None:
    desired = {
        d.key: d
        for d in (
            service("web", needs=(need("api", Condition.HEALTHY), need("db"))),
            service("api", needs=(need("db", Condition.COMPLETED),), health=True),
            service("db"),
            network(),
        )
    }
    changes = [Change(Verb.CREATE, key, because(Reason.NOT_FOUND)) for key in desired]
    assert _text(order(changes, desired)) == (
        "create service/db, not found\n"
        "create network/lab, not found\n"
        "create service/api, not found <- service/db completed\n"
        "create service/web, not found <- service/api healthy, service/db\n"
    )


def test_an_unchanged_dependency_is_not_waited_for() -> None:
    desired = {d.key: d for d in (service("web", needs=(need("db"),)), service("db"))}
    changes = [
        Change(Verb.CREATE, svc("web"), because(Reason.NOT_FOUND)),
        Change(Verb.KEEP, svc("db"), because(Reason.RUNNING)),
    ]
    assert _text(order(changes, desired)) == "create service/web, not found\n"


def test_down_removes_dependents_first() -> None:
    changes = [Change(Verb.REMOVE, key, because(Reason.DOWN)) for key in (NET, svc("a"), svc("b"))]
    steps = removal_order(changes, {})
    assert _text(steps) == (
        "remove service/a, down\nremove service/b, down\nremove network/lab, down <- service/a, service/b\n"
    )


def test_steps_that_wait_for_each_other_are_a_programming_error() -> None:
    desired = {d.key: d for d in (service("a", needs=(need("b"),)), service("b", needs=(need("a"),)))}
    with pytest.raises(ValueError, match="wait for each other"):
        order([Change(Verb.CREATE, key) for key in desired], desired)


@given(
    st.integers(1, 12).flatmap(
        lambda n: st.tuples(st.just(n), st.sets(st.tuples(st.integers(0, n - 1), st.integers(0, n - 1))))
    )
)
def test_every_step_comes_after_all_it_waits_for(graph: tuple[int, set[tuple[int, int]]]) -> None:
    size, edges = graph
    needs: dict[int, list[Need]] = {n: [] for n in range(size)}
    for a, b in edges:
        if a != b:
            needs[max(a, b)].append(need(str(min(a, b))))
    desired: dict[object, Desired] = {}
    for n in reversed(range(size)):
        d = service(str(n), needs=tuple(needs[n]))
        desired[d.key] = d
    steps = order(
        [Change(Verb.CREATE, d.key) for d in desired.values()], {d.key: d for d in desired.values()}
    )
    place = {step.change.key: i for i, step in enumerate(steps)}
    assert len(steps) == size
    assert all(place[need.key] < place[step.change.key] for step in steps for need in step.after)


def _text(steps: tuple[Action, ...]) -> str:
    return plan_text(Plan("lab", "docker", steps))


@pytest.mark.parametrize(
    ("verb", "joins", "waits"),
    [(Verb.CREATE, "lab-net", True), (Verb.CREATE, None, False), (Verb.START, "lab-net", False)],
)
def test_a_new_service_waits_for_the_address_of_a_removed_one(verb, joins, waits):
    new = service("new")
    new = replace(new, resource=replace(new.resource, network_name=joins))
    actions = order([Change(verb, new.key), Change(Verb.REMOVE, svc("old"))], {new.key: new})
    assert any(need("old") in action.after for action in actions) == waits


def test_a_network_is_removed_after_a_cluster_has_moved_to_another() -> None:
    hub = Desired(Key("cluster", "hub"), "hub", "f", None)
    cause = because(Reason.NOT_FOUND)
    actions = order([Change(Verb.REMOVE, NET, cause), Change(Verb.REPLACE, hub.key, cause)], {hub.key: hub})
    assert [(action.change.key, action.after) for action in actions] == [
        (hub.key, ()),
        (NET, (Need(hub.key),)),
    ]
