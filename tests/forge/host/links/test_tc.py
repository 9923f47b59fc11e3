"""Forge's `tc` commands cut exactly the named directions, on this machine's kernel and without netem."""

import gzip
import subprocess

import pytest

from forge.host.engine import kernel
from forge.host.links import tc
from forge.plan.impairment import CUT, Impairment
from tests.forge.host.tc_bench import AT, BALANCER, DB, EAST, NORTH, POD, WEB, WEST, Bench, results


def isolated(script):
    command = [
        "unshare",
        "--net",
        "--mount",
        "--propagation=slave",
        "sh",
        "-c",
        f"mount -t tmpfs run /run || exit 1\n{script}",
    ]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)


@pytest.fixture
def namespaces():
    probed = isolated(kernel.PROBE)
    if probed.returncode or set(probed.stdout.split()) - {"sch_netem"}:
        pytest.skip(f"this machine has no namespaces with HTB, u32 and ifb: {probed.stdout}{probed.stderr}")


@pytest.mark.slow
@pytest.mark.needs("tc", "busybox", "unshare")
def test_cuts_follow_their_direction_and_leave_nothing_behind(namespaces):
    bench, expected = Bench(), {}

    def expect(arrives, sender, receiver, address=None):
        label = f"{len(expected)}:{sender}-to-{address or receiver}"
        expected[label] = str(int(arrives))
        bench.arrivals(label, sender, receiver, address)

    bench.show("before", "east")
    bench.apply({(EAST, WEST): CUT, (DB, EAST): CUT, (WEB, DB): CUT})
    bench.show("applied", "east")
    for sender, address in (("east", AT["west"].ipv6), ("worker", BALANCER), ("worker", POD)):
        expect(False, sender, "west", address)
    expect(True, "west", "east")
    expect(True, "west", "worker", AT["worker"].ipv6)
    expect(True, "worker", "east")
    expect(True, "east", "north")
    expect(False, "web", "db")
    expect(True, "east", "db", AT["db"].ipv6)
    bench.restart("db")
    expect(False, "db", "worker")
    expect(False, "db", "east", AT["east"].ipv6)
    bench.show("used", "east")
    bench.apply({(EAST, NORTH): CUT, (NORTH, EAST): CUT, (EAST, DB): CUT})
    expect(True, "worker", "west", POD)
    expect(False, "north", "worker")
    expect(False, "east", "db")
    expect(True, "db", "east")
    bench.apply({(DB, EAST): CUT}, known=False)
    expect(True, "east", "north")
    bench.apply({})
    bench.show("after", "east")
    done = isolated(bench.script)
    found = results(done.stdout + done.stderr)
    assert {label: found[label] for label in expected} == expected
    before, applied, used, after = (
        tc.stable(found[label].replace("|", "\n")) for label in ("before", "applied", "used", "after")
    )
    assert before == after != applied == used


@pytest.mark.parametrize(
    ("how", "queue"),
    [
        pytest.param(Impairment(0.04), "netem limit 100000 delay 40000us 0us loss 0.0000000% rate 100gbit", id="delay"),
        pytest.param(Impairment(1.5, 0.005), "netem limit 100000 delay 1500000us 5000us loss 0.0000000% rate 100gbit", id="jitter"),
        pytest.param(Impairment(loss=0.005), "netem limit 100000 delay 0us 0us loss 0.5000000% rate 100gbit", id="loss"),
        pytest.param(Impairment(rate=10**7), "netem limit 100 delay 0us 0us loss 0.0000000% rate 10000000bit", id="rate"),
        pytest.param(Impairment(0.04, rate=10**7), "netem limit 200 delay 40000us 0us loss 0.0000000% rate 10000000bit", id="room for delayed packets"),
        pytest.param(CUT, "blackhole", id="a cut needs no netem"),
    ],
)  # fmt: skip
def test_the_queue_of_a_class(how, queue):
    classes = tc.classes(DB, {(DB, WEB): how}, {WEB: [tc.Interface(ipv4="10.0.0.9")]})
    lines = tc.script((), classes).splitlines()
    assert f"tc qdisc replace dev eth0 parent 70:1 {queue}" in lines
    assert lines[-1].endswith("protocol ip u32 match ip dst 10.0.0.9/32 flowid 70:1")


def test_a_change_leaves_the_other_lanes_alone():
    interfaces = {WEST: [AT["west"]], NORTH: [AT["north"]]}
    before = tc.classes(EAST, {(EAST, WEST): CUT}, interfaces)
    after = tc.classes(EAST, {(EAST, WEST): CUT, (EAST, NORTH): Impairment(0.04)}, interfaces, before)
    for script in (tc.script(before, after), tc.script(after, before)):
        assert script
        assert all("70:2" in line or "prio 4" in line or "prio 5" in line for line in script.splitlines())
    assert tc.script(after, after) == ""


def test_modules_are_found_in_the_module_lists_or_else_the_kernels_configuration(tmp_path):
    assert kernel.missing_from_files(tmp_path, "6.1") is None
    (tmp_path / "proc").mkdir()
    options = ("NET_SCH_HTB=y", "NET_CLS_U32=m", "IFB=y", "NET_SCH_INGRESS=y", "NET_ACT_MIRRED=y")
    config = "".join(f"CONFIG_{option}\n" for option in options) + "# CONFIG_NET_SCH_NETEM is not set\n"
    (tmp_path / "proc/config.gz").write_bytes(gzip.compress(config.encode()))
    assert kernel.missing_from_files(tmp_path, "6.1") == {"sch_netem"}
    (folder := tmp_path / "lib/modules/6.1").mkdir(parents=True)
    (folder / "modules.builtin").write_text("kernel/net/sched/sch_htb.ko\nkernel/net/sched/cls_u32.ko\n")
    (folder / "modules.dep").write_text("kernel/net/sched/sch_netem.ko.xz:\n")
    assert kernel.missing_from_files(tmp_path, "6.1") == {"ifb", "sch_ingress", "act_mirred"}
