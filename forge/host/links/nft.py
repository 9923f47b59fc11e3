"""Build the nftables rules that refuse a container's new TCP connections. No I/O.

Each fault has a table of its own in the container's network namespace, so that several faults overlap.
"""

from __future__ import annotations

import hashlib
import re
import shlex
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final

from forge.probes.exemption import PROBE_PORTS

IS_SYN: Final = "tcp flags & (syn | ack) == syn"
"""Matches the packet that opens a connection."""


@dataclass(frozen=True, slots=True)
class Callers:
    """The source addresses whose connections a `refuse` fault resets and refuses.

    Attributes:
        refused: Addresses and subnets.
        spared: The addresses within those subnets that keep their access.
        machine: This machine's addresses, from which Forge's health checks always pass.
    """

    refused: tuple[str, ...] = ()
    spared: tuple[str, ...] = ()
    machine: tuple[str, ...] = ()

    def includes(self, address: str, port: int = 0) -> bool:
        if address in self.spared or (address in self.machine and port in PROBE_PORTS):
            return False
        return any(ip_address(address) in ip_network(one) for one in self.refused)


def table_of(fault_name: str) -> str:
    return "inet forge_refuse_" + hashlib.sha256(fault_name.encode()).hexdigest()[:12]


def refuse_script(table: str, callers: Callers) -> str:
    """Return a script that prints a fault's earlier table, if any, and replaces it in one transaction."""
    rules = ["iif lo accept"]
    rules += [f"{source} tcp sport >= {PROBE_PORTS[0]} accept" for source in sources(callers.machine)]
    rules += [f"{source} accept" for source in sources(callers.spared)]
    rules += [f"{source} {IS_SYN} counter reject with tcp reset" for source in sources(callers.refused)]
    commands = [
        *_deletion(table),
        f"add table {table}",
        f"add chain {table} input {{ type filter hook input priority -10; }}",
        *(f"add rule {table} input {rule}" for rule in rules),
    ]
    return f"{show_script(table)}\n{transaction(commands)}"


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
