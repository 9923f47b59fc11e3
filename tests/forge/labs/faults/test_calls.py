"""A watch sees who calls whom, on each runtime."""

from contextlib import ExitStack

import pytest

from forge.api.call_watch import watch_calls
from forge.host.links import host_peer
from forge.plan.faults.calls import HOST, Call
from tests.forge.kit.desktop import seen_as_a_mac
from tests.forge.labs.faults.test_host_peer import ECHO, call, connect, echo_lab, round_trip_s, ways_to
from tests.forge.labs.faults.test_refuse import dial, hold, is_still_held
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

RUNTIMES = ["embedded", pytest.param("docker", marks=pytest.mark.docker)]
SHOW_SOCKETS = "print(*(open(f'/proc/net/{name}').read() for name in ('tcp', 'tcp6')))"
WEB_TO_DB = Call("web", "db", 7000)


@pytest.fixture(scope="module", params=RUNTIMES)
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("calls")
    with echo_lab(request, request.param, folder, ("db", "web", "other")) as lab:
        yield lab


def test_idle_and_short_connections_are_calls_but_health_checks_and_earlier_ones_are_not(lab):
    assert dial(lab, "db", "other") == "held"
    with ExitStack() as stack:
        hold(stack, lab, "web", "db")
        with watch_calls(lab) as watch:
            assert lab.status().ok
            assert lab.exec("other", *ECHO, "127.0.0.1").stdout == "hello"
            assert lab.exec("other", *ECHO, "other").stdout == "hello"
            assert lab.exec("other", *ECHO, "web").stdout == "hello"
            call(ways_to(lab, "db")[0])
            eventually(lambda: sum(len(one.open) for one in watch.read().calls.values()) == 2)
            seen = watch.read()
    assert {call: len(activity.open) for call, activity in seen.calls.items()} == {
        WEB_TO_DB: 1,
        Call(HOST, "web", 7000): 1,
        Call("other", "web", 7000): 0,
        Call(HOST, "db", 7000): 0,
    }
    assert seen.listening == dict.fromkeys(("db", "web", "other"), frozenset({7000, 7001, 7002}))
    assert seen.unobserved == {}


def test_a_lasting_connection_from_this_machine_keeps_its_port_on_every_way(lab):
    with watch_calls(lab) as watch:
        for way in ways_to(lab, "db"):
            expected = Call(HOST, "db", way[1] if way[1] in (7001, 7002) else 7000)
            with connect(way) as connection:
                round_trip_s(connection)
                (port,) = watch.read().calls[expected].open
                round_trip_s(connection)
                assert watch.read().calls[expected].open == {port}
            eventually(lambda: not any(one.open for one in watch.read().calls.values()))


@pytest.mark.docker
@pytest.mark.parametrize("lab", ["docker"], indirect=True)
def test_a_program_on_a_mac_is_this_machine(lab):
    published, own, *_ = ways_to(lab, "db")
    with seen_as_a_mac(own[0]), connect(published) as connection:
        round_trip_s(connection)
        assert "0141A8C0:" in lab.exec("db", "python3", "-c", SHOW_SOCKETS).stdout  # 192.168.65.1
        with watch_calls(lab) as watch:
            assert len(watch.read().calls[Call(HOST, "db", 7000)].open) == 1


@pytest.mark.docker
@pytest.mark.parametrize("lab", ["docker"], indirect=True)
def test_a_call_from_the_containers_own_address_counts_only_as_rootless_podman_makes_it(lab, monkeypatch):
    with ExitStack() as stack:
        hold(stack, lab, "db", "db")
        for ports, from_this_machine in ((set(), 1), ({7000}, 2)):  # `hold` keeps one open too
            monkeypatch.setattr(host_peer, "ports_called_within", lambda *_, ports=ports: ports)
            with watch_calls(lab) as watch:
                assert len(watch.read().calls[Call(HOST, "db", 7000)].open) == from_this_machine


def test_watching_resumes_after_a_restart_and_counts_add_up(lab):
    with watch_calls(lab) as watch, ExitStack() as stack:
        held = hold(stack, lab, "web", "db")
        assert is_still_held(held)
        assert watch.read().calls[WEB_TO_DB].packets == 3
        with lab.fault.kill("db"):
            seen = watch.read()
            assert seen.unobserved.keys() == {"db"}
            assert not seen.calls[WEB_TO_DB].open
        eventually(lambda: not watch.read().unobserved)
        hold(stack, lab, "web", "db")
        after = watch.read().calls[WEB_TO_DB]
    assert (len(after.open), after.packets) == (1, 5)


def test_new_connections_are_counted_and_the_use_of_an_old_one_is_not(lab):
    with watch_calls(lab) as watch, ExitStack() as stack:
        held = hold(stack, lab, "web", "db")
        assert watch.read().calls[WEB_TO_DB].connections == 1
        assert is_still_held(held)
        assert watch.read().calls[WEB_TO_DB].connections == 1
        assert lab.exec("web", *ECHO, "db").stdout == "hello"
        assert watch.read().calls[WEB_TO_DB].connections == 2
