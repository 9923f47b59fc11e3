"""The JSON format of a SWIM node's persisted peers and counters.

    {"version": 1, "incarnation": 7, "revisions": {"state": 41}, "peers": ["10.0.0.1:7946"]}

Unreadable data is treated as empty. That is safe: a node recovers its counters from its peers' gossip.
"""

from typing import Annotated, Final

import msgspec

from grid.mesh.addresses import split
from grid.swim.codec import MAX_ADDRESS, MAX_COUNT
from grid.swim.messages import Lane
from grid.swim.node import EMPTY_CHECKPOINT, NodeCheckpoint
from grid.swim.tuning import MAX_ADDRESSES

VERSION: Final = 1
KEY: Final = "memory.json"
"""The key under which a ConfigMap stores the checkpoint of a SWIM node."""

Count = Annotated[int, msgspec.Meta(ge=0, le=MAX_COUNT)]


class _StoredCheckpoint(msgspec.Struct, forbid_unknown_fields=False):
    """The JSON form of a SWIM node's checkpoint, as it is stored in a ConfigMap.

    Unknown fields are ignored so that the operator can be downgraded.
    """

    version: int
    incarnation: Count
    revisions: dict[str, Count]
    peers: list[str]


def encode_checkpoint(memory: NodeCheckpoint) -> str:
    """Encode a node checkpoint as deterministic JSON."""
    revisions = {lane.name.lower(): revision for lane, revision in sorted(memory.revisions.items())}
    return msgspec.json.encode(
        _StoredCheckpoint(VERSION, memory.incarnation, revisions, list(memory.peers))
    ).decode()


def decode_checkpoint(text: str) -> NodeCheckpoint:
    """Decode a node checkpoint, or return an empty one if *text* is invalid."""
    try:
        read = msgspec.json.decode(text, type=_StoredCheckpoint)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return EMPTY_CHECKPOINT
    if read.version != VERSION:
        return EMPTY_CHECKPOINT
    lanes = {lane.name.lower(): lane for lane in Lane}
    peers = [peer for peer in read.peers if len(peer) <= MAX_ADDRESS and split(peer) is not None]
    revisions = {lanes[name]: revision for name, revision in read.revisions.items() if name in lanes}
    return NodeCheckpoint(read.incarnation, revisions, tuple(peers[:MAX_ADDRESSES]))
