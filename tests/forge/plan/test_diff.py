"""The verb and cause for each combination of desired, observed and recorded state."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.errors import NotOurs, UsageError
from forge.plan.causes import Reason, because
from forge.plan.details import Mark, reported
from forge.plan.diff import diff, removal
from forge.plan.order import order
from forge.plan.restarts.planning import RestartTrigger
from forge.plan.services.volumes import CACHE_VOLUMES, volume_location
from forge.plan.values import (
    Change,
    Desired,
    Key,
    Observed,
    Owner,
    Phase,
    Plan,
    Recorded,
    RecordPhase,
    Verb,
)
from forge.render import details
from forge.render.causes import cause_text
from tests.forge.kit.plans import ME, NET, OTHER, live, network, plan_text, record, service, svc

WEB = service("web")
GATED = service("web", health=True)
MANUAL = service("web", start=False)
IMAGE = Desired(Key("image", "app:1"), "app:1", "f", None, owned=False)
BUILT = replace(IMAGE, in_place=True)


@pytest.mark.parametrize(
    ("desired", "observed", "recorded", "expected"),
    [
        pytest.param(WEB, None, None, "create service/web, not found\n", id="missing"),
        pytest.param(BUILT, live(IMAGE), record(BUILT), "", id="an image built of the same"),
        pytest.param(
            BUILT,
            live(IMAGE),
            record(replace(BUILT, fingerprint="g")),
            "update image/app:1, its build inputs changed\n",
            id="an image whose context has changed",
        ),
        pytest.param(
            BUILT,
            live(IMAGE),
            None,
            "update image/app:1, not built by this lab yet\n",
            id="an image of that name that was not built here",
        ),
        pytest.param(
            BUILT,
            live(IMAGE),
            record(BUILT, RecordPhase.CREATING),
            "update image/app:1, its last build did not finish\n",
            id="an image whose build was cut off",
        ),
        pytest.param(
            WEB,
            None,
            record(WEB),
            "create service/web, not found, though it was created earlier\n",
            id="removed by hand",
        ),
        pytest.param(
            WEB,
            None,
            record(WEB, RecordPhase.CREATING),
            "create service/web, not found\n",
            id="killed before it was made",
        ),
        pytest.param(WEB, live(WEB), record(WEB), "", id="running as asked"),
        pytest.param(WEB, live(WEB), None, "", id="running, killed before it was recorded"),
        pytest.param(
            WEB,
            live(WEB, fingerprint="old"),
            record(WEB),
            "replace service/web, configuration differs\n",
            id="made differently",
        ),
        pytest.param(
            WEB,
            live(WEB),
            record(WEB, RecordPhase.REMOVING),
            "replace service/web, its removal was interrupted\n",
            id="killed while it was removed",
        ),
        pytest.param(
            WEB,
            live(WEB, Phase.BROKEN),
            record(WEB),
            "replace service/web, its creation did not finish\n",
            id="half made",
        ),
        pytest.param(
            WEB,
            live(WEB, Phase.FAILED, exit_code=3),
            record(WEB),
            "start service/web, it exited with 3\n",
            id="exited",
        ),
        pytest.param(
            WEB, live(WEB, Phase.STOPPED), record(WEB), "start service/web, it is stopped\n", id="stopped"
        ),
        pytest.param(WEB, live(WEB, Phase.COMPLETED), record(WEB), "", id="a one-shot that is done"),
        pytest.param(
            GATED,
            live(GATED),
            record(GATED, ready=False),
            "wait service/web, not seen healthy yet\n",
            id="started, then killed before it was healthy",
        ),
        pytest.param(GATED, live(GATED), record(GATED), "", id="seen healthy before"),
        pytest.param(
            WEB,
            live(WEB, Phase.STARTING),
            record(WEB),
            "wait service/web, it keeps exiting\n",
            id="between two attempts of its restart policy",
        ),
        pytest.param(
            replace(BUILT, always_runs=True),
            live(IMAGE),
            record(BUILT),
            "update image/app:1, requested with --rebuild\n",
            id="--rebuild",
        ),
        pytest.param(
            BUILT,
            replace(live(IMAGE, Phase.BROKEN), detail=reported("retagged")),
            record(BUILT),
            "update image/app:1, retagged\n",
            id="another image has its name",
        ),
        pytest.param(MANUAL, None, None, "", id="not started by itself and absent"),
        pytest.param(
            MANUAL, live(MANUAL, Phase.STOPPED), record(MANUAL), "", id="not started by itself and stopped"
        ),
        pytest.param(MANUAL, live(MANUAL), record(MANUAL), "", id="not started by itself yet running"),
        pytest.param(IMAGE, None, None, "create image/app:1, not found\n", id="image absent"),
        pytest.param(IMAGE, live(IMAGE, owner=None), None, "", id="image present, whoever made it"),
    ],
)
def test_one_resource(
    desired: Desired, observed: Observed | None, recorded: Recorded | None, expected: str
) -> None:
    assert _plan([desired], [observed], [recorded]) == expected


def test_resources_dropped_from_the_config_are_removed() -> None:
    assert _plan([], [live(WEB)], [record(WEB)]) == "remove service/web, no longer in forge.yaml\n"


@pytest.mark.parametrize("owner", [None, OTHER, Owner("lab", "id-of-another-checkout")])
def test_foreign_resources_are_never_removed(owner: Owner | None) -> None:
    changes = diff(ME, [], {svc("web"): live(WEB, owner=owner)}, {})
    assert changes == ()
    assert removal(ME, {svc("web"): live(WEB, owner=owner)}) == ()


@pytest.mark.parametrize(
    ("owner", "why"),
    [
        pytest.param(None, "belongs to no environment", id="nobody's"),
        pytest.param(OTHER, "belongs to environment 'other'", id="another environment's"),
        pytest.param(Owner("lab", "id-9"), "another environment called 'lab'", id="of another checkout"),
    ],
)
def test_a_name_conflict_is_refused(owner: Owner | None, why: str) -> None:
    with pytest.raises(NotOurs) as raised:
        diff(ME, [WEB], {svc("web"): live(WEB, owner=owner)}, {})
    assert raised.value.exit_code == 8
    assert why in raised.value.why
    assert "--name" in raised.value.hint
    assert ("praxis-forge gc" in raised.value.hint) == ("called 'lab'" in why)


def test_a_cluster_that_an_interrupted_creation_left_points_to_gc() -> None:
    cluster = replace(WEB, key=Key("cluster", "dev"))
    with pytest.raises(NotOurs) as raised:
        diff(ME, [cluster], {cluster.key: live(cluster, owner=None)}, {})
    assert "praxis-forge gc" in raised.value.hint


def test_all_name_conflicts_are_reported_together() -> None:
    api = service("api")
    with pytest.raises(NotOurs) as raised:
        diff(ME, [WEB, api], {d.key: live(d, owner=OTHER) for d in (WEB, api)}, {})
    assert len(raised.value.detail) == 1


def test_replacing_a_network_replaces_its_services() -> None:
    net, api = network(), service("api", on_network=True)
    text = _plan([net, api], [live(net, fingerprint="old"), live(api)], [record(net), record(api)])
    assert text == (
        "replace network/lab, configuration differs\n"
        "replace service/api, network/lab is replaced <- network/lab\n"
    )


def test_a_missing_network_replaces_its_services() -> None:
    net, api = network(), service("api", on_network=True)
    assert _plan([net, api], [None, live(api)], [record(net), record(api)]) == (
        "create network/lab, not found, though it was created earlier\n"
        "replace service/api, network/lab is recreated <- network/lab\n"
    )


def test_removals_run_services_before_the_network() -> None:
    net, api = network(), service("api", on_network=True)
    assert _plan([], [live(net), live(api)], []) == (
        "remove service/api, no longer in forge.yaml\n"
        "remove network/lab, no longer in forge.yaml <- service/api\n"
    )


names = st.sampled_from(["a", "b", "c", "d"])
desires = st.dictionaries(
    names, st.builds(service, st.just("x"), start=st.booleans(), health=st.booleans()), max_size=4
).map(lambda d: [replace(v, key=svc(k)) for k, v in d.items()])


@pytest.mark.slow
@given(desires)
def test_after_all_changes_are_made_nothing_is_left_to_do(desired: list[Desired]) -> None:
    observed = {d.key: live(d) for d in desired}
    recorded = {d.key: record(d) for d in desired}
    assert all(c.verb is Verb.KEEP for c in diff(ME, desired, observed, recorded))


@pytest.mark.slow
@given(desires, st.dictionaries(names, st.sampled_from(Phase), max_size=4))
def test_every_desired_key_has_exactly_one_change(desired: list[Desired], phases: dict[str, Phase]) -> None:
    observed = {svc(name): live(service(name), phase) for name, phase in phases.items()}
    keys = [c.key for c in diff(ME, desired, observed, {})]
    assert len(keys) == len(set(keys))
    assert {d.key for d in desired} | set(observed) == set(keys)


def _plan(desired: list[Desired], observed: list[Observed | None], recorded: list[Recorded | None]) -> str:
    wanted = {d.key: d for d in desired}
    changes = diff(ME, desired, {o.key: o for o in observed if o}, {r.key: r for r in recorded if r})
    return plan_text(Plan("lab", "docker", order(changes, wanted)))


def test_the_network_key_is_the_one_services_wait_for() -> None:
    assert Change(Verb.CREATE, NET, because(Reason.NOT_FOUND)).key in {
        n.key for n in service("x", on_network=True).needs
    }


@pytest.mark.parametrize(
    ("resume", "mark", "verb", "cause"),
    [
        (False, Mark.NONE, Verb.KEEP, "completed"),
        (False, Mark.EXITED, Verb.KEEP, details.EXITED),
        (True, Mark.NONE, Verb.START, "the lab is being restarted"),
    ],
)
def test_a_completed_service_runs_again_only_with_its_lab(resume, mark, verb, cause):
    job = replace(WEB, needs=())
    found = replace(live(job), phase=Phase.COMPLETED).marked(mark)
    (change,) = diff(ME, [job], {job.key: found}, {job.key: replace(record(job), resume=resume)})
    assert (change.verb, cause_text(change)) == (verb, cause)


@pytest.mark.parametrize(
    ("is_removed", "volume", "note"),
    [
        (True, "anonymous", "starts without the data at /data"),
        (True, "lab_rows", ""),
        (True, f"{CACHE_VOLUMES}hub", ""),
        (False, "lab_rows", "the data now at /data is not copied"),
        (False, "anonymous", ""),
    ],
)
def test_a_plan_says_when_a_service_leaves_its_data_behind(is_removed, volume, note):
    rows = Key("volume", "rows")
    observed = {
        rows: Observed(rows, ME, "", Phase.PRESENT, id="lab_rows"),
        WEB.key: replace(live(WEB), volumes={"/data": volume}),
    }
    wanted = [] if is_removed else [replace(WEB, needs=())]
    (cause,) = [cause_text(change) for change in diff(ME, wanted, observed, {}) if change.key == WEB.key]
    assert (note in cause, "/data" in cause) == (True, bool(note))


@pytest.mark.parametrize(
    ("owner", "advice"), [(None, "driver: existing"), (Owner("lab", "other"), "kubeconfigs inputs")]
)
def test_a_taken_cluster_without_a_prefix_gets_no_advice_to_name_the_lab(owner, advice):
    hub = Desired(Key("cluster", "hub"), "hub", "f", None)
    observed = {one.key: replace(live(one), owner=owner) for one in (ROWS, hub)}
    with pytest.raises(NotOurs) as taken:
        diff(ME, [ROWS, hub], observed, {})
    assert advice in taken.value.hint
    assert "--name NAME" not in taken.value.hint


ROWS = Desired(Key("volume", "rows"), "lab_rows", "keep", None)


def test_a_volume_is_neither_resized_nor_taken_from_an_earlier_lab():
    with pytest.raises(UsageError) as resized:
        diff(ME, [ROWS], {ROWS.key: replace(live(ROWS), size=1536 * 1024)}, {})
    assert "created with 1.5 MiB, and forge.yaml gives it no size" in resized.value.why
    with pytest.raises(NotOurs) as taken:
        diff(ME, [ROWS], {ROWS.key: live(ROWS, owner=Owner("lab", "earlier"))}, {})
    assert "`--name NAME`" in taken.value.hint
    assert resized.value.changed is taken.value.changed is False


@pytest.mark.parametrize(
    ("has_engine", "suffix", "is_shared", "location"),
    [
        (True, "", True, "lab_rows"),
        (True, "a1", True, "lab_rows.a1"),
        (False, "a1", True, ".forge/volumes/rows"),
        (True, "a1", False, "lab_rows.a1.test-1"),
        (False, "", False, ".forge/volumes/rows_test-1"),
    ],
)
def test_where_a_volumes_data_is(has_engine, suffix, is_shared, location):
    traits = SimpleNamespace(has_volumes=has_engine)
    context = SimpleNamespace(
        traits=traits, state_dir=".forge", test_suffix="test-1", shared_volumes={"rows"} if is_shared else ()
    )
    assert volume_location(SimpleNamespace(name="rows", suffix=suffix), "lab", context) == location


def test_a_changed_input_replaces_its_service_and_updates_what_follows_that():
    wanted = [WEB, replace(service("api"), follows=(WEB.key,))]
    changes = diff(
        ME, wanted, {one.key: live(one) for one in wanted}, {}, [RestartTrigger(WEB.key, "a file", True)]
    )
    assert {change.key.name: change.verb for change in changes} == {"web": Verb.REPLACE, "api": Verb.UPDATE}


@pytest.mark.parametrize(("kept", "verb"), [(True, Verb.KEEP), (False, Verb.REMOVE)])
def test_only_down_deletes_a_volume_and_only_a_disposable_one(kept, verb):
    observed = {ROWS.key: replace(live(ROWS), kept=kept)}
    assert [change.verb for change in (*diff(ME, [], observed, {}), *removal(ME, observed))] == [
        Verb.KEEP,
        verb,
    ]


@pytest.mark.parametrize(
    ("desired", "started_at", "checked_at", "verb"),
    [(GATED, 2, 1, Verb.WAIT), (GATED, 2, 2, Verb.KEEP), (GATED, 1, 2, Verb.KEEP), (GATED, 2, 0, Verb.KEEP), (WEB, 2, 1, Verb.KEEP)],
)  # fmt: skip
def test_a_health_check_holds_only_for_the_run_that_passed_it(desired, started_at, checked_at, verb):
    observed = {WEB.key: replace(live(desired), started_at=started_at)}
    (change,) = diff(ME, [desired], observed, {WEB.key: replace(record(desired), at=checked_at)})
    assert change.verb is verb


@pytest.mark.parametrize(
    ("setting", "cause"), [(None, "reuses its data"), ("disposable", "configuration differs")]
)
def test_a_plan_says_when_it_adopts_a_volume(setting, cause):
    (change,) = diff(
        ME, [replace(ROWS, in_place=True)], {ROWS.key: replace(live(ROWS), fingerprint=setting)}, {}
    )
    assert (change.verb, cause_text(change)) == (Verb.UPDATE, cause)
