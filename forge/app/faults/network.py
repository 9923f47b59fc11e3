"""Build and validate the network faults `partition`, `delay`, `loss` and `refuse` from their options."""

from collections.abc import Sequence
from dataclasses import replace

from forge.app.faults.targets import FaultContext
from forge.errors import UsageError
from forge.plan.faults.links import short_name
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode, Traffic
from forge.plan.resources import Driver
from forge.plan.values import Key
from praxis_frozen import Frozen


class TrafficOptions(Frozen):
    """The user's options for a network fault: which traffic it affects, and by how much.

    Attributes:
        peers: Clusters, services or `host` on the other side. If empty, all other clusters and services.
        direction: Whether the fault affects the target's incoming packets, its outgoing ones, or both.
        delay_s, jitter_s: For `delay`, the time added to a packet in one direction, and its variation.
        loss: For `loss`, the share of packets to drop, above 0 and up to 1.
    """

    peers: tuple[str, ...] = ()
    direction: Direction = Direction.BOTH
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0


ALL_TRAFFIC = TrafficOptions()


def ends_on_lab_network(context: FaultContext) -> list[Key]:
    """Return the services and clusters that can be the target or a peer of a network fault."""
    state = context.state
    ends = [Key("service", name) for name in state.allocation.addresses]
    if state.allocation.subnet is None:  # its clusters are on the network `kind`
        return sorted(state.resources.keys() & ends)
    for key in state.resources:
        if key.kind == "cluster" and context.adapters.clusters.driver(key.name) is not Driver.EXISTING:
            ends.append(key)
    return sorted(state.resources.keys() & ends)


def network_fault(how: FaultMode, traffic: Traffic, ends: Sequence[Key], at: float) -> Fault:
    """Build the record of a network fault. Raises UsageError FG0783 if the fault could have no effect.

    *ends* are the services and clusters on the lab network. If *traffic* names no peers, all of them except
    the target become the peers.
    """
    target, peers = traffic.target, traffic.peers
    if outside := [end for end in traffic.ends if end not in (*ends, HOST)]:
        why = f"{outside[0]} is not on the lab network"
        hint = (
            "name services with `network: environment`, or clusters that Forge created without network.name"
        )
        raise refused(how, why, hint)
    if target in peers:
        raise refused(how, f"{target} is on both sides")
    possible = tuple(end for end in ends if end != target)
    if not possible and not peers:
        hint = (
            "to impair its traffic with this machine, add `--peer host`" if target.kind == "service" else ""
        )
        raise refused(how, f"the lab network has nothing besides {target}", hint)
    mode = how if traffic.direction is Direction.BOTH else f"{how}-{traffic.direction}"
    parts = (mode, short_name(target, ends), ",".join(short_name(peer, ends) for peer in peers))
    complete = replace(traffic, peers=peers or possible)
    return Fault(":".join(filter(None, parts)), how, at, traffic=complete)


def refused(how: FaultMode, why: str, hint: str = "") -> UsageError:
    return UsageError("FG0783", f"cannot inject this `fault {how}`", why=why, hint=hint, changed=False)
