"""Shell scripts that apply Forge's own `tc` commands in network namespaces, and measure the effect.

The namespaces stand for the containers of a dual-stack lab. Cluster east has a gateway node and a worker, and
routes the pod range of west through its gateway, as a flat network does.
"""

import re
import shlex

from forge.host.links import tc
from forge.plan.values import Key

EAST, WEST, NORTH = (Key("cluster", name) for name in ("east", "west", "north"))
DB, WEB = Key("service", "db"), Key("service", "web")
HOSTS = {"east": EAST, "worker": EAST, "west": WEST, "north": NORTH, "db": DB, "web": WEB}
AT = {
    name: tc.Interface(f"02:00:00:00:00:0{n}", f"10.88.0.{n}", f"fd88::{n}")
    for n, name in enumerate(HOSTS, 1)
}
BALANCER, POD = "10.88.0.200", "10.20.0.5"
"""Further addresses of west."""

_FUNCTIONS = r"""
set -e
on() { ip netns exec "$@"; }
received() { on $1 busybox awk '/^Udp: [0-9]/ {n += $3} /^Udp6NoPorts/ {n += $2} END {print n}' /proc/net/snmp /proc/net/snmp6; }
ip link add hub type bridge mcast_snooping 0
ip link set hub up
"""


class Bench:
    """Collects a script. Each measurement prints `=NAME VALUE`."""

    def __init__(self):
        self.lines, self._classes = [_FUNCTIONS], {}
        for name in HOSTS:
            self.start(name)
        self.lines += [
            f"ip -n west address add {BALANCER}/32 dev lo; ip -n west address add {POD}/32 dev lo",
            f"ip -n worker route add {POD} via {AT['east'].ipv4}; ip -n east route add {POD} via {AT['west'].ipv4}",
            "on east sh -c 'cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects >/dev/null'",
        ]

    def start(self, name):
        at = AT[name]
        self.lines += [
            f"ip netns add {name}; ip link add {name} type veth peer name eth0 address {at.mac} netns {name}",
            f"ip link set {name} master hub up; ip -n {name} link set eth0 up; ip -n {name} link set lo up",
            f"ip -n {name} address add {at.ipv4}/24 dev eth0; ip -n {name} address add {at.ipv6}/64 dev eth0 nodad",
        ]

    def restart(self, name):
        """Give it a new namespace, as an engine does."""
        self.lines.append(f"ip link del {name}; ip netns del {name}")
        self.start(name)

    def apply(self, paths, *, known=True):
        interfaces = {end: [AT[name] for name in HOSTS if HOSTS[name] == end] for end in HOSTS.values()}
        for name, end in HOSTS.items():
            before = self._classes.get(name, ())
            self._classes[name] = tc.classes(end, paths, interfaces, before)
            if script := tc.script(before if known else None, self._classes[name]):
                self.lines.append(f"on {name} sh -ec {shlex.quote(script)}")

    def show(self, label, name):
        self.lines.append(f"echo ={label} $(on {name} sh -ec {shlex.quote(tc.SHOW)} | tr '\\n' '|')")

    def arrivals(self, label, sender, receiver, address=None, count=1):
        """Count the datagrams that arrive. A first one, which may have to wait for ARP, is left out."""
        send = f"echo >/dev/udp/{address or AT[receiver].ipv4}/9"
        self.lines.append(
            f"on {sender} bash -c '{send}'; sleep 0.02; n=$(received {receiver})\n"
            f"on {sender} bash -c 'for ((i = 0; i < {count}; i++)); do {send}; done'; sleep 0.02\n"
            f"echo ={label} $(($(received {receiver}) - n))"
        )

    def round_trip(self, label, sender, address):
        """Measure min/avg/max in milliseconds, once the neighbours are known."""
        ping = f"on {sender} busybox ping -q -i 0.2 {address}"
        self.lines.append(f"{ping} -c 1 >/dev/null; echo ={label} $({ping} -c 20 | grep -o '[0-9./]* ms')")

    def transfer(self, label, sender, receiver, size):
        """Measure the bytes that a TCP stream delivers, and the uptime before and after."""
        self.lines.append(
            f"on {receiver} busybox nc -l -p 9 -e sh -c 'wc -c >/tmp/size' & sleep 0.5\n"
            "read begun _ </proc/uptime\n"
            f"head -c {size} /dev/zero | on {sender} busybox nc {AT[receiver].ipv4} 9; wait\n"
            f"read ended _ </proc/uptime; echo ={label} $(cat /tmp/size) $begun $ended"
        )

    @property
    def script(self):
        return "\n".join([*self.lines, "echo =done yes\n"])


def results(output):
    found = dict(re.findall(r"^=(\S+) ?(.*?)\r?$", output, re.MULTILINE))
    assert "done" in found, output
    return found
