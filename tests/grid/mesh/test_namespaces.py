"""Five hosts in network namespaces converge after partitions and packet loss."""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.grid.mesh.mesh_processes import PORT, MeshCommand, all_started, is_one
from tests.kit.eventually import soon
from tests.plugins.skips import require

pytestmark = pytest.mark.slow

COUNT = 5
NETEM = ("tc", "qdisc", "add", "dev", "eth0", "root", "netem", "loss", "5%", "delay", "5ms", "4ms")
RANDOMLY = ("-m", "statistic", "--mode", "random", "--probability", "0.05")
STATISTIC = ("iptables", "-A", "INPUT", "-p", "udp", *RANDOMLY, "-j", "DROP")


def ip(*words: str) -> bool:
    done = subprocess.run(["ip", *words], check=False, capture_output=True, timeout=30)
    return done.returncode == 0


@dataclass(frozen=True)
class Hosts:
    """Namespaces with one interface each, on a bridge in a namespace of its own."""

    prefix: str

    @property
    def hub(self) -> str:
        return f"{self.prefix}-hub"

    def name(self, number: int) -> str:
        return f"{self.prefix}-{number}"

    def make(self) -> bool:
        made = ip("netns", "add", self.hub)
        for bridge in ("one", "other"):
            made = made and ip("-n", self.hub, "link", "add", bridge, "type", "bridge")
            made = made and ip("-n", self.hub, "link", "set", bridge, "up")
        return made and all(self._host(number) for number in range(1, COUNT + 1))

    def _host(self, number: int) -> bool:
        name, port = self.name(number), f"port{number}"
        peer = ("peer", "name", "eth0", "netns", name)
        return (
            ip("netns", "add", name)
            and ip("-n", self.hub, "link", "add", port, "type", "veth", *peer)
            and ip("-n", self.hub, "link", "set", port, "master", "one", "up")
            and ip("-n", name, "address", "add", f"10.88.0.{number}/24", "dev", "eth0")
            and ip("-n", name, "link", "set", "eth0", "up")
            and ip("-n", name, "link", "set", "lo", "up")
        )

    def part(self, *numbers: int) -> None:
        """Partition these hosts onto the second bridge, leaving the rest on the first."""
        for number in range(1, COUNT + 1):
            bridge = "other" if number in numbers else "one"
            assert ip("-n", self.hub, "link", "set", f"port{number}", "master", bridge)

    def lose(self, *argv: str) -> bool:
        """Run a packet loss command on every host; return False if it is unsupported."""
        return all(self._in(number, *argv) for number in self.all)

    @property
    def all(self) -> range:
        return range(1, COUNT + 1)

    def _in(self, number: int, *argv: str) -> bool:
        whole = ["ip", "netns", "exec", self.name(number), *argv]
        return subprocess.run(whole, check=False, capture_output=True, timeout=30).returncode == 0

    def remove(self) -> None:
        for number in self.all:
            ip("netns", "delete", self.name(number))
        ip("netns", "delete", self.hub)

    def starts(self) -> list[MeshCommand]:
        seeds = (f"10.88.0.1:{PORT}", f"10.88.0.5:{PORT}")
        return [
            MeshCommand(f"site-{n}", f"10.88.0.{n}", seeds, ("ip", "netns", "exec", self.name(n)))
            for n in self.all
        ]


@pytest.fixture
def hosts() -> Iterator[Hosts]:
    if os.getuid():
        pytest.skip("this machine's user is not root, so it cannot make network namespaces")
    require("ip")
    made = Hosts(f"pg{os.getpid()}")
    try:
        if not made.make():
            pytest.skip("this machine's kernel makes no network namespaces with bridges")
        yield made
    finally:
        made.remove()


async def test_five_hosts_recover_from_a_partition(hosts: Hosts) -> None:
    async with all_started(hosts.starts()) as five:
        await soon(lambda: is_one(five), "everybody knows everybody", within_s=60)
        left, right = five[:2], five[2:]
        hosts.part(1, 2)
        await soon(lambda: is_one(left) and is_one(right), "each side knows its own", within_s=60)
        for one in five:
            one.say(f"during {one.name}")
        hosts.part()
        await soon(lambda: is_one(five), "one membership again", within_s=60)

        def agree() -> bool:
            said = {one.name: f"during {one.name}" for one in five}
            return all(o.facts == {k: v for k, v in said.items() if k != o.name} for o in five)

        await soon(agree, "and one state", within_s=60)


@pytest.mark.parametrize(
    ("argv", "missing"),
    [
        pytest.param(NETEM, "this machine's kernel has no sch_netem", id="tc netem"),
        pytest.param(STATISTIC, "this machine's kernel has no xt_statistic", id="iptables statistic"),
    ],
)
@pytest.mark.long
async def test_five_hosts_hold_together_under_loss(hosts: Hosts, argv: tuple[str, ...], missing: str) -> None:
    require(argv[0])
    if not hosts.lose(*argv):
        pytest.skip(missing)
    async with all_started(hosts.starts()) as five:
        await soon(lambda: is_one(five), "everybody knows everybody", within_s=60)
        for number in range(20):
            for one in five:
                one.say(f"{number} of {one.name}")
            last = f"{number} of"
            await soon(
                lambda last=last: all(  # type: ignore[misc]
                    o.facts.get(p.name) == f"{last} {p.name}" for o in five for p in five if o is not p
                ),
                "what each says is heard by all",
                within_s=60,
            )
        five[3].process.kill()
        rest = [one for one in five if one is not five[3]]
        await soon(lambda: is_one(rest), "the killed is gone, and nobody else", within_s=60)


@pytest.mark.long
async def test_a_host_behind_nat_joins_without_a_port_forward(hosts: Hosts) -> None:
    require("iptables")
    home = hosts.name(2)  # its own router: only replies reach the private address
    for command in (
        f"-n {home} address add 192.168.7.2/32 dev eth0",
        f"-n {home} route add 10.88.0.1 dev eth0 src 192.168.7.2",
        f"netns exec {home} iptables -t nat -A POSTROUTING -o eth0 -j SNAT --to-source 10.88.0.2",
        f"netns exec {home} iptables -A INPUT -d 10.88.0.2 -j DROP",
    ):
        assert ip(*command.split()), command
    within = ("ip", "netns", "exec", home, "env", f"GRID_SWIM_ADVERTISE=10.88.0.2:{PORT}")
    behind = MeshCommand("home", "192.168.7.2", (f"10.88.0.1:{PORT}",), within)
    async with all_started([hosts.starts()[0], behind]) as both:
        await soon(lambda: is_one(both), "they meet", within_s=60)
        large = "x" * 20_000
        for one in both:
            one.say(large)
        await soon(lambda: all(large in one.facts.values() for one in both), "states cross", within_s=60)
