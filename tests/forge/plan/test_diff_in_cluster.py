"""Diffing of in-cluster resources: in-place updates and propagation."""

from dataclasses import replace

import pytest

from forge.plan.causes import Reason, because
from forge.plan.details import reported
from forge.plan.diff import diff, removal
from forge.plan.order import order, removal_order
from forge.plan.values import Change, Desired, Key, Need, Observed, Phase, Plan, Recorded, Verb
from forge.render.causes import cause_text
from tests.forge.kit.plans import ME, live, plan_text, record, service

EAST = Key("cluster", "east")
FIRST, SECOND = Key("step", "east/base/01-manifest"), Key("step", "east/base/02-capture")
CLUSTER = Desired(EAST, "forge-east", "c", None)
STEP = Desired(
    FIRST, "", "f1", None, needs=(Need(EAST),), replaces_with=(EAST,), in_place=True, follows=(EAST,)
)
CAPTURE = Desired(
    SECOND,
    "",
    "f2",
    None,
    needs=(Need(EAST), Need(FIRST)),
    replaces_with=(EAST,),
    in_place=True,
    follows=(EAST, FIRST),
)
ALL = (CLUSTER, STEP, CAPTURE)


def seen(*things: Desired, **changed: Observed) -> dict[Key, Observed]:
    shown = {d.key: live(d, Phase.RUNNING if d.key.kind == "cluster" else Phase.PRESENT) for d in things}
    return shown | {o.key: o for o in changed.values()}


def planned(observed: dict[Key, Observed], desired: tuple[Desired, ...] = ALL) -> str:
    recorded: dict[Key, Recorded] = {d.key: record(d) for d in desired}
    changes = diff(ME, desired, observed, recorded)
    wanted = {d.key: d for d in desired}
    return plan_text(Plan("lab", "docker", order(changes, wanted), (), wanted))


@pytest.mark.parametrize(
    ("observed", "expected"),
    [
        pytest.param(seen(*ALL), "", id="all as asked"),
        pytest.param(
            seen(*ALL, step=live(STEP, Phase.PRESENT, fingerprint="old")),
            "update step/east/base/01-manifest, configuration differs\n"
            "update step/east/base/02-capture, depends on step/east/base/01-manifest <- step/east/base/01-manifest\n",
            id="a changed step is mended, and what looks at it looks again",
        ),
        pytest.param(
            seen(
                *ALL,
                step=live(STEP, Phase.BROKEN, fingerprint=None, detail=reported("somebody else changed it")),
            ),
            "update step/east/base/01-manifest, somebody else changed it\n"
            "update step/east/base/02-capture, depends on step/east/base/01-manifest <- step/east/base/01-manifest\n",
            id="a hand was there",
        ),
        pytest.param(
            seen(*ALL, cluster=live(CLUSTER, Phase.STOPPED)),
            "start cluster/east, it is stopped\n"
            "update step/east/base/01-manifest, depends on cluster/east <- cluster/east\n"
            "update step/east/base/02-capture, depends on cluster/east <- cluster/east, step/east/base/01-manifest\n",
            id="a stopped cluster is started, and all in it looked at",
        ),
        pytest.param(
            seen(*ALL, cluster=live(CLUSTER, Phase.BROKEN)),
            "replace cluster/east, its creation did not finish\n"
            "create step/east/base/01-manifest, cluster/east is replaced <- cluster/east\n"
            "create step/east/base/02-capture, cluster/east is replaced <- cluster/east, step/east/base/01-manifest\n",
            id="a replaced cluster takes all along",
        ),
    ],
)
def test_differences_are_reconciled(observed: dict[Key, Observed], expected: str) -> None:
    assert planned(observed) == expected


def test_values_known_only_during_up_plan_an_update() -> None:
    late = replace(CAPTURE, fingerprint="")
    text = planned(seen(CLUSTER, STEP, CAPTURE), (CLUSTER, STEP, late))
    assert text == "update step/east/base/02-capture, depends on values known only during `up`\n"


def test_nothing_is_pruned_from_a_cluster_being_removed() -> None:
    changes = removal(ME, seen(*ALL))
    assert changes == (Change(Verb.REMOVE, EAST, because(Reason.DOWN)),)


def test_resources_in_a_remaining_cluster_are_removed_in_reverse_order() -> None:
    kept = {**seen(*ALL), EAST: replace(live(CLUSTER, Phase.RUNNING), kept=True)}
    steps = removal_order(removal(ME, kept), {FIRST: 1.0, SECOND: 2.0})
    assert plan_text(Plan("lab", "docker", steps, (), {})) == (
        "remove step/east/base/02-capture, down\n"
        "remove step/east/base/01-manifest, down <- step/east/base/02-capture\n"
        "remove cluster/east, down <- step/east/base/01-manifest, step/east/base/02-capture\n"
    )


def test_a_step_dropped_from_the_config_is_removed() -> None:
    observed = seen(*ALL)
    assert planned(observed, (CLUSTER, STEP)) == (
        "remove step/east/base/02-capture, no longer in forge.yaml\n"
    )


@pytest.mark.parametrize(
    ("cluster", "has_undo", "cause"),
    [
        pytest.param({}, True, "down; runs its undo command", id="an undo command may act outside"),
        pytest.param({"kept": True, "phase": Phase.STOPPED}, False, "down", id="another's cluster is down"),
        pytest.param({"kept": True, "needs_lab": True}, False, "down", id="the lab's own command made it"),
        pytest.param(
            {"kept": True, "needs_lab": True, "phase": Phase.STOPPED}, False, None, id="and it is gone"
        ),
    ],
)
def test_which_steps_down_removes_by_themselves(cluster, has_undo, cause):
    observed = {EAST: replace(live(CLUSTER), **cluster), FIRST: replace(live(STEP), needs_lab=has_undo)}
    assert {change.key: cause_text(change) for change in removal(ME, observed)}.get(FIRST) == cause


@pytest.mark.parametrize(("phase", "verb"), [(Phase.RUNNING, Verb.WAIT), (Phase.COMPLETED, Verb.KEEP)])
def test_a_new_cluster_has_only_running_services_checked_again(phase, verb):
    web = replace(service("web", health=True), needs=(Need(EAST),))
    changes = diff(ME, [CLUSTER, web], {web.key: live(web, phase)}, {web.key: record(web)})
    assert {change.key: change.verb for change in changes} == {EAST: Verb.CREATE, web.key: verb}
