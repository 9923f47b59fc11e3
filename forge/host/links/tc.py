"""Build the `tc` commands of one container. No I/O.

Each impaired peer has an HTB class, the filters that lead to it, and a netem or blackhole queue.
Other packets pass HTB unclassified.

    node to node         on the sender, by the receiver's MAC address
    node to service      on the node, by the service's address
    service to node      on the node too, through an ifb device; the service needs no tc, and may restart
    service to service   on the sender, by the receiver's address; a partition may also act on the receiver
    service and `host`   on the service in both directions, by this machine's addresses

The MAC address is that of the next hop. It therefore covers load-balancer addresses, routed pod and Service
ranges, tunnels and IPv6, and a packet that passes a gateway node of its own cluster is impaired only once.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import count
from typing import Final

from forge.plan.faults.links import Paths
from forge.plan.faults.records import HOST
from forge.plan.impairment import Impairment
from forge.plan.values import Key
from forge.probes.exemption import PROBE_PORTS
from praxis_frozen import Frozen

OUT: Final = "eth0"
IN: Final = "forge-in"
_ROOT: Final = "70:"
_REDIRECT: Final = f"dev {OUT} ingress prio 7000"
_LAST_NUMBER: Final = 30_000
"""The number of the catch-all `tc` class, which is high so that its filters are tried last.

A filter's priority follows from the number of its class.
"""
_ETHERNET: Final = 1
_UNLIMITED: Final = "100gbit"
_CLASS: Final = f"htb rate {_UNLIMITED} burst 16m cburst 16m quantum 65536"

SHOW: Final = f"""
for part in qdisc class filter; do
  tc $part show dev {OUT}
  tc $part show dev {IN} 2>/dev/null || :
done
tc filter show {_REDIRECT} 2>/dev/null || :
"""
"""A shell script that prints a container's `tc` rules. `stable` normalizes its output."""

COUNTERS: Final = f"tc -s qdisc show dev {OUT}; tc -s qdisc show dev {IN} 2>/dev/null || :"
"""A shell script that prints how many packets each `tc` queue of a container has sent and dropped."""


class Interface(Frozen):
    """A container's addresses on the lab network. A stopped container has at most its static address."""

    mac: str = ""
    ipv4: str = ""
    ipv6: str = ""


class TrafficClass(Frozen):
    """A `tc` class that impairs the traffic with one peer on one device.

    *ipv4* and *ipv6* are u32 selectors, and *queue* is a qdisc with its options.
    """

    device: str
    peer: str
    ipv4: tuple[str, ...]
    ipv6: tuple[str, ...]
    queue: str
    number: int = 0


def classes(
    own: Key,
    paths: Paths,
    interfaces: Mapping[Key, Sequence[Interface]],
    before: Sequence[TrafficClass] = (),
    also_from: Collection[Key] = (),
) -> tuple[TrafficClass, ...]:
    """Return the `tc` traffic classes that a container of the cluster or service *own* needs.

    Classes that it had *before* keep their numbers. A peer whose addresses are unknown gets no class.
    *also_from* are the services whose packets it impairs as they arrive, although their senders do so too.
    """
    numbers = {(tc_class.device, tc_class.peer): tc_class.number for tc_class in before}
    taken = set(numbers.values())
    free = (number for number in count(1) if number not in taken)
    return tuple(
        replace(tc_class, number=numbers.get((tc_class.device, tc_class.peer)) or next(free))
        for tc_class in _classes(own, paths, interfaces, also_from)
        if tc_class.ipv4 or tc_class.ipv6
    )


def last_class(device: str, peer: Key, ranges: Sequence[str], how: Impairment) -> TrafficClass:
    """Return a device's catch-all `tc` class, for the packets to or from *ranges* that match no other."""
    side = "dst" if device == OUT else "src"
    ipv4 = tuple(f"ip {side} {one}" for one in ranges if ":" not in one)
    ipv6 = tuple(f"ip6 {side} {one}" for one in ranges if ":" in one)
    return TrafficClass(device, str(peer), ipv4, ipv6, _queue(how), _LAST_NUMBER)


def on_every_interface(script: str) -> str:
    """Rewrite a `tc` shell script for eth0, so that it runs on each Ethernet interface of a container.

    Each line that mentions `dev eth0` is put in a loop. The other lines run once, because all interfaces
    share one ifb device for incoming packets.
    """
    lines = [
        "devices=; for path in /sys/class/net/*; do",
        'device=${path##*/}; type=; [ ! -d "$path" ] || read -r type <"$path/type"',
        f'if [ "$type" = {_ETHERNET} ] && [ "$device" != {IN} ]; then devices="$devices $device"; fi',
        "done",
    ]
    for line in script.splitlines():
        for_device = line.replace(f"dev {OUT}", 'dev "$device"')
        lines.append(line if for_device == line else f"for device in $devices; do {for_device}; done")
    return "".join(f"{line}\n" for line in lines)


def _classes(
    own: Key, paths: Paths, interfaces: Mapping[Key, Sequence[Interface]], also_from: Collection[Key]
) -> Iterator[TrafficClass]:
    for (sender, receiver), how in sorted(paths.items()):
        if sender == own and (receiver.kind == "service" or receiver == HOST):
            yield _by_address(OUT, receiver, interfaces.get(receiver, ()), how)
        elif sender == own and own.kind == "cluster":
            macs = tuple(f"ether dst {one.mac}" for one in interfaces.get(receiver, ()) if one.mac)
            yield TrafficClass(OUT, str(receiver), macs, macs, _queue(how))
        elif receiver == own and (
            sender in (HOST, *also_from) or (sender.kind, own.kind) == ("service", "cluster")
        ):
            yield _by_address(IN, sender, interfaces.get(sender, ()), how)


def _by_address(device: str, peer: Key, found: Sequence[Interface], how: Impairment) -> TrafficClass:
    side = "dst" if device == OUT else "src"
    ipv4 = tuple(f"ip {side} {one.ipv4}/32" for one in found if one.ipv4)
    ipv6 = tuple(f"ip6 {side} {one.ipv6}/128" for one in found if one.ipv6)
    return TrafficClass(device, str(peer), ipv4, ipv6, _queue(how))


def _queue(how: Impairment) -> str:
    """Return the qdisc, with its options, that applies an impairment.

    A rate is always set, because it keeps netem from reordering packets. netem's limit also counts the
    packets that are being delayed.
    """
    if how.is_cut:
        return "blackhole"
    limit = 100 + round(how.rate * (how.delay_s + how.jitter_s) / 4000) if how.rate else 100_000
    return (
        f"netem limit {limit} delay {round(how.delay_s * 1e6)}us {round(how.jitter_s * 1e6)}us "
        f"loss {how.loss * 100:.7f}% rate {f'{how.rate}bit' if how.rate else _UNLIMITED}"
    )


def script(before: Sequence[TrafficClass] | None, after: Sequence[TrafficClass]) -> str:
    """Return the commands that change a container's rules from *before* to *after*.

    Unchanged classes are left alone, so that they keep their queued packets and a cut link stays cut.
    *before* is None if the present rules are unknown.
    """
    lines = []
    for device in (OUT, IN):
        old = {tc_class.number: tc_class for tc_class in before or () if tc_class.device == device}
        new = {tc_class.number: tc_class for tc_class in after if tc_class.device == device}
        if before is None or (old and not new):
            lines += _remove_device(device)
        if new:
            lines += [] if old else _add_device(device)
            lines += [line for n in sorted({*old, *new}) for line in _change_class(old.get(n), new.get(n))]
    return "".join(f"{line}\n" for line in lines)


def _remove_device(device: str) -> list[str]:
    if device == OUT:
        return [f"case $(tc qdisc show dev {OUT}) in *'htb {_ROOT}'*) tc qdisc del dev {OUT} root; esac"]
    return [f"tc filter del {_REDIRECT} 2>/dev/null || :", f"ip link del {IN} 2>/dev/null || :"]


def _add_device(device: str) -> list[str]:
    """Return the commands that install the root HTB qdisc on a network device, for traffic classes to use.

    For incoming traffic, they also create the ifb device and redirect eth0's packets to it. IPv6 neighbour
    discovery bypasses the classes, as ARP does. Otherwise a one-way cut would stop both directions.
    """
    lines = [f"tc qdisc replace dev {device} root handle {_ROOT} htb direct_qlen 1000"]
    lines += [
        f"tc filter add dev {device} parent {_ROOT} prio 1 protocol ipv6 u32 "
        f"match ip6 protocol 58 0xff match u8 {kind} 0xff at 40 flowid {_ROOT}"
        for kind in (135, 136)
    ]
    if device == OUT:
        return lines
    return [
        f"ip link add {IN} txqueuelen 1000 type ifb",
        f"ip link set {IN} up",
        *lines,
        f"case $(tc qdisc show dev {OUT}) in *' ffff: '*) ;; *) tc qdisc add dev {OUT} clsact; esac",
        f"tc filter add {_REDIRECT} protocol all u32 match u32 0 0 action mirred egress redirect dev {IN}",
    ]


def _change_class(old: TrafficClass | None, new: TrafficClass | None) -> Iterator[str]:
    tc_class = new or old
    if tc_class is None:
        return
    device, name = f"dev {tc_class.device}", f"{_ROOT}{tc_class.number:x}"
    if old is None:
        yield f"tc class add {device} parent {_ROOT} classid {name} {_CLASS}"
    if new and (old is None or old.queue != new.queue):
        yield f"tc qdisc replace {device} parent {name} {new.queue}"
    for offset, protocol, was, wanted in (
        (0, "ip", old.ipv4 if old else (), new.ipv4 if new else ()),
        (1, "ipv6", old.ipv6 if old else (), new.ipv6 if new else ()),
    ):
        where = f"{device} parent {_ROOT} prio {2 * tc_class.number + offset} protocol {protocol}"
        if was != wanted:
            yield from [f"tc filter del {where}"] if was else []
            if tc_class.peer == str(HOST) and protocol == "ip":
                yield from (f"tc filter add {where} u32 {_health_checks(tc_class, one)}" for one in wanted)
            yield from (f"tc filter add {where} u32 match {selector} flowid {name}" for selector in wanted)
    if new is None:
        yield f"tc class del {device} classid {name}"


def _health_checks(tc_class: TrafficClass, selector: str) -> str:
    """Return the arguments of a u32 filter that exempts Forge's own health checks from a network fault.

    It is for a fault between this machine and a service. It recognizes the checks by their reserved TCP ports
    on this machine.
    """
    side = "dport" if tc_class.device == OUT else "sport"
    mask = 0x10000 - len(PROBE_PORTS)
    return (
        f"match {selector} match ip protocol 6 0xff match ip {side} {PROBE_PORTS[0]} {mask:#x} flowid {_ROOT}"
    )


def stable(shown: str) -> str:
    """Return the `tc` rules that SHOW printed, without the parts that can change while the rules do not.

    Those are reference counts, packet counters, and the ingress qdisc, which other programs may add too.
    """
    return re.sub(r"(refcnt|direct_packets_stat) \d+|qdisc \w+ ffff:.*\n?", "", shown).strip()


def has_packets(counters: str, tc_class: TrafficClass) -> bool:
    """Whether a `tc` traffic class has sent, dropped or queued any packet.

    *counters* is the output of `tc -s qdisc show` in the container.
    """
    queue = (
        rf"parent {_ROOT}{tc_class.number:x}\b.*\n"
        r"\s*Sent \d+ bytes (\d+) pkt \(dropped (\d+).*\n\s*backlog \S+ (\d+)p"
    )
    return any(any(map(int, counts)) for counts in re.findall(queue, counters))
