"""Build the nftables rules that refuse a container's new TCP connections, or count its calls. No I/O.

Each fault and each watch has a table of its own in the container's network namespace, so they can overlap.
"""

import hashlib
import re
import shlex
from collections.abc import Collection, Iterator
from ipaddress import ip_address, ip_network
from typing import Final

from forge.host.links.addresses import is_outside
from forge.probes.exemption import PROBE_PORTS
from praxis_frozen import Frozen

IS_SYN: Final = "tcp flags & (syn | ack) == syn"
"""Matches the packet that opens a connection."""
PACKETS: Final = "calls"
ACCEPTED: Final = "accepted"
_TO_PROBE: Final = f"tcp dport >= {PROBE_PORTS[0]}"


class Callers(Frozen):
    """The source addresses whose connections a `refuse` fault resets and refuses.

    Attributes:
        refused: Addresses and subnets.
        spared: The addresses within those subnets that keep their access.
        machine: This machine's addresses, from which Forge's health checks always pass.
        outside_of: If there are any, all addresses outside these subnets are refused too.
    """

    refused: tuple[str, ...] = ()
    spared: tuple[str, ...] = ()
    machine: tuple[str, ...] = ()
    outside_of: tuple[str, ...] = ()

    def includes(self, address: str, port: int = 0) -> bool:
        if address in self.spared or (address in self.machine and port in PROBE_PORTS):
            return False
        if self.outside_of and is_outside(address, self.outside_of):
            return True
        return any(ip_address(address) in ip_network(one) for one in self.refused)


def table_of(fault_name: str) -> str:
    return "inet forge_refuse_" + hashlib.sha256(fault_name.encode()).hexdigest()[:12]


def refuse_script(table: str, callers: Callers) -> str:
    """Return a script that prints a fault's earlier table, if any, and replaces it in one transaction."""
    rules = _health_checks(callers.machine)
    rules += [f"{source} accept" for source in sources(callers.spared)]
    reject = f"{IS_SYN} counter reject with tcp reset"
    rules += [f"{source} {reject}" for source in sources(callers.refused)]
    if callers.outside_of:
        rules += [*(f"{source} accept" for source in sources(callers.outside_of)), reject]
    commands = [
        *_deletion(table),
        f"add table {table}",
        f"add chain {table} input {{ type filter hook input priority -10; }}",
        *(f"add rule {table} input {rule}" for rule in rules),
    ]
    return f"{show_script(table)}\n{transaction(commands)}"


def count_script(table: str, ports: Collection[int], machine: Collection[str]) -> str:
    """Return a script that begins to count inbound packets that open a connection or carry data.

    They are counted by source address and called port. Only the listening *ports* count, and those that are
    called later, because the answers to the container's own connections are no calls. Accepted connections
    are counted too, by the packet with which the kernel accepts each.
    """
    rules = [*_health_checks(machine), f"{IS_SYN} add @ports {{ tcp dport }}"]
    accept_rules = ["oif lo accept"]
    for address in machine:
        accept_rules.append(f"{'ip6' if ':' in address else 'ip'} daddr {address} {_TO_PROBE} accept")
    commands = [
        f"add table {table}",
        f"add set {table} ports {{ type inet_service; flags dynamic; size 65535; }}",
        *(f"add element {table} ports {{ {port} }}" for port in ports),
    ]
    for family, address_type in (("ip", "ipv4_addr"), ("ip6", "ipv6_addr")):
        settings = f"{{ type {address_type} . inet_service; flags dynamic; size 65535; }}"
        commands += [f"add set {table} {name}_{family} {settings}" for name in (PACKETS, ACCEPTED)]
        count = f"update @{PACKETS}_{family} {{ {family} saddr . tcp dport counter }}"
        rules.append(f"tcp dport @ports tcp flags & (syn | psh) != 0 {count}")
        count = f"update @{ACCEPTED}_{family} {{ {family} daddr . tcp sport counter }}"
        accept_rules.append(f"tcp flags & (syn | ack) == syn | ack {count}")
    # This chain comes before those that refuse, so a refused attempt counts too.
    commands.append(f"add chain {table} input {{ type filter hook input priority -20; }}")
    commands += [f"add rule {table} input {rule}" for rule in rules]
    commands.append(f"add chain {table} output {{ type filter hook output priority 0; }}")
    commands += [f"add rule {table} output {rule}" for rule in accept_rules]
    return transaction(commands)


def counts(listing: str, counter: str) -> dict[tuple[str, int], int]:
    """Return the counter PACKETS or ACCEPTED by caller's address and called port, from a table's listing."""
    sets = "".join(re.findall(rf"set {counter}_ip6? {{[^}}]*", listing))
    found = re.findall(r"([0-9a-f.:]+) \. (\d+) counter packets (\d+)", sets)
    return {(str(ip_address(address)), int(port)): int(count) for address, port, count in found}


def _health_checks(machine: Collection[str]) -> list[str]:
    """Return the rules that skip a container's calls to itself, and Forge's checks from this machine."""
    return [
        "iif lo accept",
        *(f"{source} tcp sport >= {PROBE_PORTS[0]} accept" for source in sources(machine)),
    ]


def show_script(table: str) -> str:
    return f"nft list table {table} 2>/dev/null || :"


def remove_script(table: str) -> str:
    return transaction(_deletion(table))


def _deletion(table: str) -> list[str]:
    """Return the commands that delete a table. Adding it first makes them succeed if it is missing."""
    return [f"add table {table}", f"delete table {table}"]


def transaction(commands: Collection[str]) -> str:
    return shlex.join(["nft", "\n".join(commands)])


def sources(addresses: Collection[str]) -> Iterator[str]:
    """Yield a match for each of these source addresses or subnets.

    One set would be shorter, but nft rejects a set whose members overlap.
    """
    for address in addresses:
        yield f"{'ip6' if ':' in address else 'ip'} saddr {ip_network(address)}"


def refused_count(listing: str) -> int:
    """Return how many connections were refused, given the output of `show_script`."""
    return sum(map(int, re.findall(r"counter packets (\d+)", listing)))
