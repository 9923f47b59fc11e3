"""Which services are restarted after a finding, in which order, and which one gets the blame."""

from dataclasses import replace

import pytest

from forge.app.stores import store_of
from forge.fault_run.callers import call_graph
from forge.fault_run.health import Ailment
from forge.fault_run.parts import script_of
from forge.fault_run.rejections import rate_limit
from forge.fault_run.repair import Repairer
from forge.plan.faults.calls import Call, CallActivity, CallSnapshot
from tests.forge.fault_run.graphs import graph, part

SHOP = "proxy>app-1 proxy>app-2 app-1>db app-2>db worker>db app-1>cache"


class System:
    """Both the rounds and the judge. It works once each service in `broken` has been restarted."""

    def __init__(self, broken="", exited="", unhealthy="", moves="", slow=""):
        self.exited = set(exited.split())
        self.broken = set(broken.split()) | self.exited
        self.unhealthy = unhealthy.split()
        self.moves = moves.split()
        self.slow = set(slow.split())
        self.starting = set()
        self.restarts = []

    def ailments(self):
        down = [Ailment(name, "down", has_exited=True) for name in self.exited]
        return down + [Ailment(name, "unhealthy") for name in self.unhealthy]

    def restart_parts(self, names):
        self.restarts.append("+".join(names))
        self.starting = self.slow & set(names)
        self.broken -= set(names)
        self.exited -= set(names)
        return [name for name in names if name in self.moves]

    def not_listening(self, names):
        """A slow service listens at the second look, or once the next restart is over."""
        found = self.starting & names
        self.starting -= found
        return found

    def repaired(self, calls, *, spares_target=True, erring=()):
        repairer = Repairer(self, self, calls, lambda _: None)
        found = repairer.diagnose("db", erring, spares_target=spares_target)
        assert self.restarts == []
        return repairer.repair(found, lambda: " ".join(self.broken | self.starting))


@pytest.mark.parametrize(
    ("system", "restarts", "culprit"),
    [
        pytest.param({"broken": "app-1 app-2"}, "app-1+app-2", "app", id="all replicas at once"),
        pytest.param({"broken": "app-1", "slow": "app-1"}, "app-1+app-2", "app", id="a slow start"),
        pytest.param({"broken": "worker"}, "app-1+app-2 worker", "worker", id="one service at a time"),
        pytest.param({"broken": "proxy"}, "app-1+app-2 worker proxy", "proxy", id="direct callers first"),
        pytest.param(
            {"broken": "worker", "unhealthy": "worker"}, "worker", "worker", id="unhealthy ones first"
        ),
        pytest.param(
            {"broken": "app-2", "unhealthy": "proxy"}, "proxy app-1+app-2", "app", id="an innocent proxy"
        ),
        pytest.param({"exited": "worker proxy"}, "proxy+worker", "", id="exited ones together"),
        pytest.param({"exited": "worker", "broken": "app-1"}, "worker app-1+app-2", "app", id="two faults"),
        pytest.param(
            {"broken": "proxy", "moves": "app-1"},
            "app-1+app-2 worker proxy",
            "",
            id="a caller that may have kept an old address is not blamed",
        ),
    ],
)
def test_the_culprit(system, restarts, culprit):
    system = System(**system)
    found = system.repaired(graph(SHOP))
    assert (" ".join(system.restarts), found.culprit, found.is_cured) == (restarts, culprit, True)


@pytest.mark.parametrize(
    ("system", "expected"),
    [
        pytest.param({"broken": "app-1"}, False, id="the first restart cures it"),
        pytest.param({"broken": "app-1", "exited": "worker"}, False, id="only an exited one came before"),
        pytest.param({"broken": "worker"}, True, id="a running suspect came before"),
    ],
)
def test_an_earlier_restart_may_hide_a_second_bug(system, expected):
    assert System(**system).repaired(graph(SHOP)).may_hide_a_bug == expected


def test_a_rate_limit_ends_the_search_without_a_culprit():
    system = System()
    repairer = Repairer(system, system, graph(SHOP), lambda _: None)
    found = repairer.repair(repairer.diagnose("db", spares_target=True), lambda: rate_limit("status 429"))
    assert (found.restarted, found.culprit, found.is_cured) == (("app",), "", False)
    assert "rate limit" in found.restart_note


def test_a_service_that_logs_errors_is_tried_before_its_equals():
    system = System("worker")
    system.repaired(graph(SHOP), erring=["worker"])
    assert system.restarts == ["worker"]


def test_neither_the_target_nor_what_it_does_not_serve_is_restarted():
    system = System("db cache", unhealthy="db")
    found = system.repaired(graph(SHOP))
    assert (system.restarts, found.is_cured) == (["app-1+app-2", "worker", "proxy"], False)
    assert found.restart_note == "Restarting app, worker, proxy did not cure it."


@pytest.mark.parametrize(("spares_target", "restarts"), [(True, []), (False, ["db"])])
def test_only_a_sweep_starts_a_target_that_has_exited(spares_target, restarts):
    system = System(exited="db")
    system.repaired(graph(SHOP), spares_target=spares_target)
    assert system.restarts == restarts


@pytest.mark.parametrize(
    ("calls", "why"),
    [
        (graph("queue>db", part("queue", why_no_restart="it keeps data in a tmpfs")), "tmpfs"),
        (graph("queue-1>db queue-1>queue-2"), "member"),
        (graph("queue>db", part("queue", is_replicated_store=True)), "member"),
        (graph("queue-1>db queue-2>db", unobserved={"queue-2": "no tool"}), "may be a member"),
    ],
)
def test_what_holds_data_is_never_restarted(calls, why):
    system = System("queue queue-1")
    found = system.repaired(calls)
    assert (system.restarts, found.suspects) == ([], ("queue",))
    assert why in found.off_limits["queue"]


@pytest.mark.parametrize(
    ("second", "ports", "is_lasting", "are_members"),
    [
        pytest.param({}, {80}, True, True, id="a replica follows its primary"),
        pytest.param({"program": "other"}, {80}, True, False, id="another image"),
        pytest.param({"script": "billing.py"}, {80}, True, False, id="another program in the same image"),
        pytest.param({}, set(), True, False, id="a worker that does not listen"),
        pytest.param({}, {80}, False, False, id="short requests"),
        pytest.param({}, {81}, True, False, id="a server that calls another in the same image"),
        pytest.param({"store": "redis", "program": "x"}, {81}, True, True, id="one store on two ports"),
        pytest.param({"store": "redis"}, set(), True, False, id="a client from the store's image"),
    ],
)
def test_members_of_a_replicated_store(second, ports, is_lasting, are_members):
    callee = replace(part("b", program="box"), **second)

    def look(source_port):
        return CallSnapshot(
            {Call("a", "b", 80): CallActivity(frozenset({source_port}))}, {"a": frozenset(ports)}
        )

    found = call_graph(
        [part("a", program="box", store="redis"), callee], look(1), look(1 if is_lasting else 2)
    )
    assert found.members == ({"a", "b"} if are_members else set())


@pytest.mark.parametrize(
    ("command", "script"),
    [
        ("python3 -uB web.py", "web.py"),
        ("sh -c exec node dist/main.js", "dist/main.js"),
        ("gunicorn -b 0.0.0.0:8000 orders.wsgi:application", "orders.wsgi:application"),
        ("redis-server /etc/replica.conf --replicaof primary 6379", ""),
        ("etcd --initial-cluster a=http://app:2380", ""),
    ],
)
def test_the_script_of_a_command(command, script):
    assert script_of(command.split()) == script


@pytest.mark.parametrize(
    ("image", "command", "store"),
    [
        ("redis:7-alpine", "", "redis"),
        ("registry.test:5000/bitnami/postgresql@sha256:1", "", "postgres"),
        ("all-in-one", "docker-entrypoint.sh redis-server --port 6380", "redis"),
        ("all-in-one", "/bin/sh -c cp /conf /tmp/conf && exec /usr/bin/redis-sentinel /tmp/conf", "redis"),
        ("shop", "python3 web.py --host postgres", ""),
        ("oliver006/redis_exporter", "", ""),
        ("mongo-express", "", ""),
    ],
)
def test_the_store_that_a_service_runs(image, command, store):
    assert store_of(image, command.split()) == store
