"""The commands that Forge runs in KIND nodes delay, drop and throttle as declared, on Debian's kernel."""

import shlex

import pytest

from forge.host.engine.kernel import PROBE
from forge.host.links import tc
from forge.plan.faults.links import MODULES
from forge.plan.impairment import CUT, Impairment
from tests.forge.host.tc_bench import AT, BALANCER, DB, EAST, NORTH, POD, WEB, WEST, Bench, results
from tests.kind import fetch
from tests.real import vm

pytestmark = [pytest.mark.kind, pytest.mark.long]

LINKS = {
    (EAST, WEST): Impairment(0.04),
    (WEST, EAST): Impairment(0.04),
    (EAST, DB): Impairment(0.01),
    (DB, EAST): Impairment(0.05),
    (WEB, DB): Impairment(0.03),
    (NORTH, WEST): Impairment(0.05, jitter_s=0.02),
    (EAST, NORTH): Impairment(loss=0.2),
    (WEB, NORTH): Impairment(0.02, rate=2_000_000),
}
ROUND_TRIPS = {
    "node": ("east", AT["west"].ipv4, 80),
    "ipv6": ("worker", AT["west"].ipv6, 80),
    "load-balancer": ("worker", BALANCER, 80),
    "pod-through-a-gateway": ("worker", POD, 80),
    "same-cluster": ("worker", AT["east"].ipv4, 0),
    "no-link": ("west", AT["db"].ipv4, 0),
    "service": ("db", AT["worker"].ipv4, 60),
    "service-ipv6": ("east", AT["db"].ipv6, 60),
    "two-services": ("web", AT["db"].ipv4, 30),
}
SIZE, DATAGRAMS = 1_000_000, 1000


def probe(label):
    return f"echo ={label} $(unshare -n sh -c {shlex.quote(PROBE)} 2>/dev/null)\n"


@pytest.fixture(scope="module")
def measured(tmp_path_factory):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    if not vm.kernel().exists():
        pytest.skip("qemu and Debian's kernel are not installed: run `python -m tests.real.vm`")
    *others, netem = (f"insmod /modules/{name}.ko\n" for name in vm.MODULES)
    setup = [probe("bare"), *others, probe("without-netem"), netem, probe("complete")]
    bench = Bench()
    bench.apply(LINKS)
    bench.show("applied", "east")
    for label, (sender, address, _) in ROUND_TRIPS.items():
        bench.round_trip(label, sender, address)
    bench.round_trip("jitter", "north", AT["west"].ipv4)
    bench.arrivals("lossy", "east", "north", count=DATAGRAMS)
    bench.arrivals("lossless", "north", "east", count=DATAGRAMS)
    bench.transfer("throttled", "web", "north", SIZE)
    bench.transfer("unthrottled", "north", "web", SIZE)
    bench.show("used", "east")
    bench.restart("db")
    bench.round_trip("restarted", "db", AT["east"].ipv4)
    bench.apply(LINKS | {(EAST, WEST): Impairment(0.14)})
    bench.round_trip("fault", "east", POD)
    bench.apply(LINKS | {(EAST, WEST): CUT})
    bench.arrivals("cut", "east", "west", count=5)
    bench.apply(LINKS)
    bench.round_trip("restored", "east", POD)
    bench.apply({})
    bench.round_trip("removed", "east", POD)
    return results(vm.run("".join(setup) + bench.script, tmp_path_factory.mktemp("vm")))


def milliseconds(text):
    return [float(number) for number in text.removesuffix(" ms").split("/")]


def test_the_probe_names_the_missing_modules(measured):
    assert {"sch_netem", "sch_htb", "ifb"} <= set(measured["bare"].split()) <= set(MODULES)
    assert (measured["without-netem"], measured["complete"]) == ("sch_netem", "")


@pytest.mark.parametrize(
    ("label", "expected"),
    [
        *((label, expected) for label, (_, _, expected) in ROUND_TRIPS.items()),
        *(("restarted", 60), ("fault", 180), ("restored", 80), ("removed", 0)),
    ],
)
def test_a_round_trip_takes_the_delay_of_each_direction_once(measured, label, expected):
    assert expected <= milliseconds(measured[label])[1] < expected + 3


def test_jitter_spreads_the_delay(measured):
    least, _, most = milliseconds(measured["jitter"])
    assert 30 <= least < most - 15 < 58


def test_loss_and_a_cut_affect_one_direction(measured):
    assert int(measured["lossy"]) == pytest.approx(0.8 * DATAGRAMS, abs=65)  # five standard deviations
    assert (int(measured["lossless"]), int(measured["cut"])) == (DATAGRAMS, 0)


def test_the_rate_affects_one_direction(measured):
    def bits_per_second(label):
        size, begun, ended = map(float, measured[label].split())
        assert size == SIZE
        return 8 * size / (ended - begun)

    assert 1_600_000 < bits_per_second("throttled") < 2_000_000
    assert bits_per_second("unthrottled") > 10_000_000


def test_traffic_is_not_drift(measured):
    assert "netem" in measured["applied"]
    assert tc.stable(measured["applied"]) == tc.stable(measured["used"])
