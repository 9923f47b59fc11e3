"""Which services a drill refuses, and what it says of the others."""

from dataclasses import replace

import pytest

from forge.drill.targets import choose_targets, spared_pairs
from forge.errors import UsageError
from forge.fault_run.callers import call_graph
from forge.plan.faults.calls import Call, CallActivity, CallSnapshot
from tests.forge.fault_run.graphs import graph, part

SHOP = graph(
    "machine/host>proxy proxy>app-1 proxy>app-2 app-1>db worker>db app-2>redis-1 redis-2>redis-1",
    part("mail"),
    short=["machine/host>proxy"],
)


@pytest.mark.parametrize(
    ("only", "skipped", "expected"),
    [
        pytest.param([], [], "db:db app:app-1", id="stores first, and one replica for all"),
        pytest.param(["*"], [], "db:db app:app-1", id="a wildcard selects no member"),
        pytest.param(["redis"], [], "redis:redis-1", id="a member that is named"),
        pytest.param(["app-2"], [], "app-2:app-2", id="a replica that is named"),
        pytest.param([], ["app-1", "db"], "app:app-2", id="another replica stands in"),
        pytest.param(["mail"], [], "", id="nobody calls it"),
    ],
)
def test_the_targets(only, skipped, expected):
    targets, untested = choose_targets(SHOP, only, skipped)
    assert " ".join(f"{one.label}:{one.part.name}" for one in targets) == expected
    assert untested.keys() | {one.part.service for one in targets} == set(SHOP.services_of(SHOP.parts))


def test_the_reasons():
    _, untested = choose_targets(SHOP, [], ["db"])
    assert untested["db"] == "--skip names it"
    assert untested["mail"] == untested["proxy"] == "no other service called it"
    assert "replicated store" in untested["redis"]


def test_every_replica_of_a_caller_is_refused():
    (db,), _ = choose_targets(SHOP, ["db"], [])
    assert (db.callers, db.peers) == (("app", "worker"), ("service/app-1", "service/app-2", "service/worker"))


def test_a_program_on_this_machine_that_keeps_a_connection_is_a_caller():
    (db,), _ = choose_targets(graph("machine/host>db"), [], [])
    assert db.peers == ("machine/host",)


@pytest.mark.parametrize("name", ["bd", "kill:db"])
def test_an_unknown_name_is_refused(name):
    with pytest.raises(UsageError, match="FG0780"):
        choose_targets(SHOP, [name], [])


def test_a_cluster_that_cannot_be_observed_is_the_reason_for_its_workloads():
    calls = graph("", part("dev/default/deployment/web"), unobserved={"dev": "it is an embedded cluster"})
    assert "embedded cluster" in choose_targets(calls, [], [])[1]["dev/default/deployment/web"]


@pytest.mark.parametrize(
    ("pairs", "peers"),
    [
        pytest.param(["worker@db"], [("service/app-1", "service/app-2")], id="the other callers are refused"),
        pytest.param(["app-1@d*"], [("service/worker",)], id="a replica stands for its service"),
        pytest.param(["*@db"], [], id="no caller remains"),
    ],
)
def test_a_skipped_pair_is_not_refused(pairs, peers):
    targets, _ = choose_targets(SHOP, ["db"], [], spared_pairs(SHOP, pairs))
    assert [one.peers for one in targets] == peers


@pytest.mark.parametrize("pair", ["wroker@db", "worker@bd", "@db", "worker@"])
def test_a_pair_with_an_unknown_name_is_an_error(pair):
    with pytest.raises(UsageError, match="FG0780"):
        spared_pairs(SHOP, [pair])


def test_callers_at_one_port_of_this_machine_are_spared_only_together():
    calls = graph("machine/host>db worker>db web>db")
    calls = replace(calls, as_host=frozenset(one for one in calls.calls if one.caller == "worker"))
    with pytest.raises(UsageError, match="cannot leave the connections of worker to db alone"):
        spared_pairs(calls, ["worker@db"])
    (db,), _ = choose_targets(calls, [], [], spared_pairs(calls, ["worker@db", "host@db"]))
    assert (db.peers, db.spares_host) == (("service/web",), True)


@pytest.mark.parametrize(
    ("calls", "listening", "callers"),
    [
        pytest.param(
            ["web>db"], ["db", "cache"], {"db": ("web", "worker"), "cache": ("worker",)}, id="silent"
        ),
        pytest.param(["web>db"], ["db"], {"db": ("web", "worker")}, id="one dependency has no port"),
        pytest.param(["web>db"], ["db", "cache", "worker"], {"db": ("web",)}, id="it is an idle server"),
        pytest.param(
            ["web>db", "worker>cache"], ["db", "cache"], {"db": ("web",), "cache": ("worker",)}, id="seen"
        ),
    ],
)
def test_a_service_that_neither_listens_nor_calls_is_a_caller_of_its_dependencies(calls, listening, callers):
    parts = [part("web"), part("db"), part("cache"), part("worker", depends_on=("db", "cache", "migrate"))]
    activity = {Call(*text.split(">"), 80): CallActivity() for text in calls}
    look = CallSnapshot(activity, dict.fromkeys(listening, frozenset({80})))
    targets, _ = choose_targets(call_graph(parts, look, look), [], [])
    assert {target.label: target.callers for target in targets} == callers


def test_a_worker_beside_a_server_may_have_failed_the_requests_too():
    only_servers_listen = replace(SHOP, listeners=SHOP.listeners - {"worker"})
    assert [only_servers_listen.only_way_to(name) for name in ("db", "redis", "app")] == ["", "app", "proxy"]


@pytest.mark.parametrize(
    ("calls", "silent", "way"),
    [
        pytest.param("machine/host>web web>api", set(), "web", id="the only caller"),
        pytest.param("machine/host>api web>api", set(), "", id="the requests go straight to the target"),
        pytest.param("web>api", {"web"}, "", id="no request can enter the caller"),
    ],
)
def test_requests_fail_through_a_caller_only_if_they_must_pass_it(calls, silent, way):
    found = graph(calls, short=["machine/host>web", "machine/host>api"])
    assert replace(found, listeners=found.listeners - silent).only_way_to("api") == way
