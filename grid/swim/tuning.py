"""SWIM protocol parameters, and the formulas that scale them with group size.

Most timeouts derive from the probe interval, so one setting adapts a simulation, a lab or a global grid.
"""

import math
from typing import Final

from praxis_frozen import Frozen

MAX_TEXT: Final = 1367
"""Maximum plaintext bytes per datagram: 1,400 minus 33 for encryption. Must match `seal.aead`."""
MAX_EXCHANGE: Final = 8 * 1024 * 1024
"""Maximum bytes in a push/pull response: 4,000 providers at 2 KB each."""
MAX_OFFER: Final = 1024 * 1024
"""Maximum bytes in a push/pull request: 1,024 members and 4,096 digests with the longest names."""
MAX_MEMBERS: Final = 1024
"""Membership list capacity, including this node and tombstones, as in praxis-proxy's Grid."""
MAX_PAYLOAD: Final = 1024 * 1024
"""Maximum bytes in one gossip payload: a thousand provider records."""
MAX_INLINE: Final = 900
"""The largest gossip payload, in bytes, that is sent inside a datagram.

A larger one is announced by its digest, and transferred over TCP.
"""
MAX_ADDRESSES: Final = 64
"""Maximum peer addresses kept for rejoining after isolation."""
MAX_RELAYS: Final = 1024
"""Maximum concurrent indirect probes on behalf of other members."""

SMALL_GROUP: Final = 32
"""The largest number of members for which SWIM uses its base number of indirect probes (k).

A group of this size has one false suspicion in fifty periods at 5% loss.
"""
INDIRECT_PROBE_LOSS: Final = 0.185
"""Probability that an indirect probe (four datagrams) fails at 5% loss: 1 - .95**4."""

OWN_COPIES: Final = 8
"""How many members, at least, get a node's own updates directly from it, if it knows that many.

That covers a whole grid of nine.
"""

MIN_PERIOD_S: Final = 0.05
MAX_FANOUT: Final = 16
BACKLOG_PER_TARGET: Final = 12_000
"""The bytes of site state waiting to be gossiped for which a round goes to one more member.

A round goes to at least the configured number of members, and the backlog raises that to at most 32. The
value is chosen so that each site's state goes out five times in 10 s.
"""


class Tuning(Frozen):
    """SWIM protocol parameters.

    probe_interval_s: the protocol period.
    probe_timeout_s: the wait for an ack before sending ping-reqs.
    indirect_probes: SWIM's k for a small group.
    suspicion_s, suspicion_factor: the minimum and multiplier of `suspicion_timeout`.
    retransmit_factor: lambda in `retransmit_budget`.
    gossip_interval_s: the minimum time between gossip rounds while updates are pending.
    exchange_interval_s: the time between push/pulls with members whose digest differs.
    exchange_gap_s: the minimum time between push/pulls with one address.
    reconnect_interval_s: the time between attempts to contact a dead member.
    rejoin_*: the backoff and burst size for an isolated node.
    tombstone_ttl_s: how long dead and departed members stay in the list.
    """

    probe_interval_s: float
    probe_timeout_s: float
    suspicion_s: float
    gossip_interval_s: float
    exchange_interval_s: float
    exchange_gap_s: float
    reconnect_interval_s: float
    rejoin_first_s: float
    rejoin_max_s: float
    rejoin_burst: int = 5
    tombstone_ttl_s: float = 3600.0
    indirect_probes: int = 3
    gossip_fanout: int = 3
    suspicion_factor: float = 1.5
    retransmit_factor: float = 4.0
    max_members: int = MAX_MEMBERS


def tuned(probe_interval_s: float, suspicion_s: float, gossip_fanout: int = 3) -> Tuning:
    """Derive all parameters from the three that are configurable, clamping values that would busy-loop.

    Over half of each period is left for indirect probes, which need several round trips (SWIM 2002, 3.1).
    """
    probe_interval_s = max(probe_interval_s, MIN_PERIOD_S)
    return Tuning(
        probe_interval_s=probe_interval_s,
        probe_timeout_s=probe_interval_s * 0.4,
        suspicion_s=suspicion_s,
        gossip_fanout=min(max(gossip_fanout, 1), MAX_FANOUT),
        gossip_interval_s=min(0.2, probe_interval_s / 5),
        exchange_interval_s=30 * probe_interval_s,
        exchange_gap_s=3 * probe_interval_s,
        reconnect_interval_s=10 * probe_interval_s,
        rejoin_first_s=probe_interval_s,
        rejoin_max_s=min(60.0, 100 * probe_interval_s),
    )


DEFAULT: Final = tuned(5.0, 10.0)
LAB: Final = tuned(0.3, 1.5)


def suspicion_timeout(members: int, tuning: Tuning) -> float:
    """Return the seconds that a suspect has to refute (SWIM 2002, 4.2).

    As in memberlist, it grows with log n, like the time that updates need to spread (SWIM 2002, 4.1).
    """
    rounds = tuning.suspicion_factor * math.log2(max(members, 2))
    return max(tuning.suspicion_s, rounds * tuning.probe_interval_s)


def indirect_probes(members: int, tuning: Tuning) -> int:
    """Return k, the number of ping-reqs per failed ping (SWIM 2002, 3.1).

    k grows with the group to keep the total rate of false suspicions constant. At 5% loss, each extra
    ping-req makes them five times rarer.
    """
    more = math.log(max(members, 1) / SMALL_GROUP) / -math.log(INDIRECT_PROBE_LOSS)
    return tuning.indirect_probes + max(0, math.ceil(more))


def retransmit_budget(members: int, tuning: Tuning) -> int:
    """Return how many times a node transmits each update: lambda log n (SWIM 2002, 4.1)."""
    return max(1, math.ceil(tuning.retransmit_factor * math.log10(members + 1)))


def fanout(backlog_bytes: int, tuning: Tuning) -> int:
    """Return how many members a gossip round is sent to, which grows with the pending bytes.

    A fixed three would let states go stale in grids of 200 sites or more.
    """
    return max(tuning.gossip_fanout, min(math.ceil(backlog_bytes / BACKLOG_PER_TARGET), 2 * MAX_FANOUT))


def own_budget(members: int, tuning: Tuning) -> int:
    """Return how many times a node sends each gossip update about itself.

    In a grid of up to nine that is enough for every member, since random gossip occasionally misses one.
    """
    return max(retransmit_budget(members, tuning), min(members - 1, OWN_COPIES))


def dissemination_rounds(members: int) -> float:
    """Return the periods that an update needs to reach all members, as checked by simulation."""
    return 1.5 * math.log2(max(members, 2)) + 3


def exchange_interval(members: int, tuning: Tuning) -> float:
    """Return the seconds between a node's periodic full state exchanges (push/pull).

    An exchange costs more in a larger group, so as in memberlist the interval grows with log n above 32
    members.
    """
    return tuning.exchange_interval_s * max(1, 1 + math.ceil(math.log2(max(members, 1) / 32)))
