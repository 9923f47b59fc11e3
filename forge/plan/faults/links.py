"""Compute the delay, loss and rate limit between each pair of a lab's clusters and services.

They combine the declared links with the active network faults. The links come from the state file, and not
from forge.yaml, so a fault never applies an edit that `up` has not applied.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import astuple, dataclass, field
from typing import Final

from forge.errors import ToolMissing
from forge.plan.causes import Reason, because
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode
from forge.plan.impairment import CLEAR, Impairment, LinkResource
from forge.plan.values import Change, Desired, Key, Recorded, RecordPhase
from praxis_frozen import Frozen

KIND: Final = "link"
END_KINDS: Final = ("cluster", "service")
NETEM: Final = "sch_netem"
MODULES: Final = (NETEM, "sch_htb", "cls_u32", "ifb", "sch_ingress", "act_mirred")
"""The kernel modules that links and network faults need on a container engine.

The last three act on what a container receives: a node from a service, or a service from this machine.
"""
INBOUND_MODULES: Final = MODULES[3:]
MODULES_FIX: Final = (
    "install them, as with linux-modules-extra on Ubuntu or kernel-modules-extra on Fedora, "
    f"and load them with `sudo modprobe -a {' '.join(MODULES)}`; or run a lab with --runtime embedded"
)

OTHERS: Final = Key("service", "*")
"""A placeholder peer of a network fault in an attachment, which stands for every unlisted container.

Examples are the containers of `compose run`, and those of other projects on the same network.
"""

type Paths = Mapping[tuple[Key, Key], Impairment]
"""A map from (sender, receiver) to the delay, loss and rate limit of the traffic in that direction.

Directions with normal traffic are left out.
"""


class Refusal(Frozen):
    """A `refuse` fault on a service, which resets and refuses the connections that its peers open to it.

    Attributes:
        name: The fault's name.
        is_for_all: True if the user named no peer. The fault then also refuses containers that start later.
    """

    name: str
    target: Key
    peers: tuple[Key, ...]
    is_for_all: bool = False


def refusal_of(fault: Fault) -> Refusal:
    if fault.traffic is None:
        raise TypeError(f"{fault} is not a network fault of a service")
    return Refusal(fault.name, fault.traffic.target, fault.traffic.peers, not fault.has_named_peers)


@dataclass(frozen=True, slots=True)
class Topology:
    """The delay, loss and rate limit between a lab's clusters and services, from its links and faults.

    Attributes:
        names: The engine's names for the lab's network, clusters and services.
        to_all_others: For each target of a fault that names no peer, the impairment of the packets that it
            sends. In an attachment, that also covers packets to containers that Forge does not know.
        held: The (target, peer) pairs whose partition the target's own rules enforce in both directions. The
            peer is a service, or OTHERS if the fault names none.
    """

    paths: Paths
    names: Mapping[Key, str]
    to_all_others: Mapping[Key, Impairment] = field(default_factory=dict)
    refusals: tuple[Refusal, ...] = ()
    held: frozenset[tuple[Key, Key]] = frozenset()

    @property
    def ends(self) -> set[Key]:
        ends = {end for pair in self.paths for end in pair}
        for refusal in self.refusals:
            ends.update((refusal.target, *refusal.peers))
        return ends


def topology(records: Mapping[Key, Recorded], faults: Iterable[Fault]) -> Topology:
    """Combine the recorded links and the active network faults into one impairment per direction."""
    faults = tuple(faults)
    links = (r for r in records.values() if r.key.kind == KIND and r.phase is not RecordPhase.REMOVING)
    layers = [*(paths_of(decode(r.settings)) for r in links), *(f.traffic.paths for f in faults if f.traffic)]
    paths: dict[tuple[Key, Key], Impairment] = {}
    for layer in layers:
        paths |= {pair: paths.get(pair, CLEAR).then(how) for pair, how in layer.items()}
    to_all_others: dict[Key, Impairment] = {}
    refusals = []
    for fault in faults:
        traffic = fault.traffic
        if traffic and fault.mode is FaultMode.REFUSE:
            refusals.append(refusal_of(fault))
        elif traffic and not fault.has_named_peers and traffic.direction is not Direction.IN:
            to_all_others[traffic.target] = to_all_others.get(traffic.target, CLEAR).then(traffic.impairment)
    names = {key: record.name for key, record in records.items() if key.kind in (*END_KINDS, "network")}
    return Topology(paths, names, to_all_others, tuple(refusals), frozenset(_held_pairs(faults)))


def _held_pairs(faults: Iterable[Fault]) -> Iterator[tuple[Key, Key]]:
    for fault in faults:
        traffic = fault.traffic
        if traffic and traffic.is_held_at_target:
            peers = traffic.peers if fault.has_named_peers else (*traffic.peers, OTHERS)
            yield from ((traffic.target, peer) for peer in peers if peer.kind == "service")


def ends_of(link: LinkResource) -> tuple[Key, Key]:
    return Key.parse(link.first), Key.parse(link.second)


def paths_of(link: LinkResource) -> Paths:
    first, second = ends_of(link)
    both = {(first, second): link.forward, (second, first): link.backward}
    return {pair: how for pair, how in both.items() if how != CLEAR}


def encode(link: LinkResource) -> str:
    return json.dumps(astuple(link))


def decode(settings: str) -> LinkResource:
    """Read a link from the text that its record stores.

    Raises ValueError or TypeError if *settings* did not come from `encode`.
    """
    first, second, forward, backward = json.loads(settings)
    return LinkResource(
        str(Key.parse(first)), str(Key.parse(second)), impairment(forward), impairment(backward)
    )


def impairment(stored: Iterable[float]) -> Impairment:
    """Build an `Impairment` from the delay, jitter, loss and rate that the state file stores.

    Raises ValueError or TypeError for a value that is not a number, because the values end up in commands.
    """
    delay_s, jitter_s, loss, rate = map(float, stored)
    return Impairment(delay_s, jitter_s, loss, int(rate))


def short_name(end: Key, ends: Iterable[Key]) -> str:
    """Return a name such as `east`, or `cluster/east` if another key in *ends* has the same name."""
    return str(end) if any(other.name == end.name and other != end for other in ends) else end.name


def needed_modules(paths: Paths) -> set[str]:
    needed = set(MODULES[1:3]) if paths else set()
    if not all(how.is_cut for how in paths.values()):
        needed.add(NETEM)
    for sender, receiver in paths:
        if sender == HOST or (sender.kind, receiver.kind) == ("service", "cluster"):
            needed.update(INBOUND_MODULES)
    return needed


def lacks_modules(what: str, missing: Iterable[str]) -> ToolMissing:
    why = f"the kernel that runs the containers lacks the modules: {', '.join(sorted(missing))}"
    return ToolMissing("FG0825", f"cannot apply {what}", why=why, hint=MODULES_FIX, changed=False)


def with_link_causes(changes: Iterable[Change], desired: Mapping[Key, Desired]) -> tuple[Change, ...]:
    """Add each link's settings to its line of the plan."""
    return tuple(
        change.also(because(Reason.LINK_SETTINGS, desired[change.key].name))
        if change.key.kind == KIND and change.key in desired
        else change
        for change in changes
    )
