"""SWIM wire messages, membership events, and the I/O requests that a node returns to its transport."""

from enum import IntEnum, StrEnum

from grid.swim.members import MemberUpdate
from praxis_frozen import Frozen


class MessageKind(IntEnum):
    """SWIM message types. All of them piggyback updates and facts in their spare space."""

    PING = 1  # direct probe (SWIM 2002, 3.1)
    ACK = 2
    PING_REQ = 3  # request an indirect probe of site `about` at address `at`
    RELAYED_ACK = 4  # site `about` acknowledged the indirect probe
    JOIN = 5  # sent to an address whose site name is unknown
    WELCOME = 6  # response to JOIN, with as many members as fit
    GOSSIP = 7  # piggybacked data only
    EXCHANGE = 8  # one half of a push/pull over TCP


class Lane(IntEnum):
    """Independent gossip channels, each with its own queue and revisions."""

    STATE = 1
    GATEWAY = 2
    CERT = 3
    METADATA = 4


class Fact(Frozen):
    """A versioned payload that one site (`origin`) published on one gossip channel (`lane`).

    revision: counts the origin's writes to the lane.
    age_s: the seconds since it was published, counting only the time that nodes held it, not transit.
    payload: None if only the digest is announced.
    """

    lane: Lane
    origin: str
    revision: int
    age_s: float
    digest: bytes
    payload: bytes | None


class Message(Frozen):
    """A decoded SWIM message.

    kind: None if unknown to this version; the updates and facts still apply.
    seq: the probe sequence number.
    digest: covers the sender's members and facts.
    about, at: the target's site name and address; empty means any receiver.
    """

    kind: MessageKind | None
    seq: int
    digest: int
    sender: MemberUpdate
    about: str = ""
    at: str = ""
    updates: tuple[MemberUpdate, ...] = ()
    facts: tuple[Fact, ...] = ()


class DecodeFailure(StrEnum):
    """Reasons why a decrypted message cannot be decoded, used as metric labels."""

    TOO_LARGE = "text_too_large"
    VERSION = "text_version"
    MALFORMED = "text_malformed"


class SendTo(Frozen):
    """Request to encrypt `text` and send it as one datagram."""

    address: str
    text: bytes


class WakeAt(Frozen):
    """Request to call `tick` at `instant`, replacing the previous timer."""

    instant: float


class StartPushPull(Frozen):
    """A SWIM node's request that its transport exchange full state with `address` over TCP (push/pull).

    The transport sends the result of the node's `offer`, and passes the peer's response to its `merge`.
    """

    address: str


class MemberUp(Frozen):
    """A member joined, or came back after failing or leaving."""

    site: str
    address: str


class MemberSuspect(Frozen):
    """A member missed a probe and has not refuted the suspicion yet."""

    site: str


class MemberAlive(Frozen):
    """A suspected member refuted the suspicion."""

    site: str


class MemberDown(Frozen):
    site: str


class MemberLeft(Frozen):
    """A member left voluntarily."""

    site: str


class MemberChanged(Frozen):
    """A member restarted or changed its address."""

    site: str
    address: str


class MemberForgotten(Frozen):
    """A dead or departed member was removed from the membership list, with the values that it gossiped.

    That happens when its entry expires, or when a full list needs room for a new member.
    """

    site: str


class FactReceived(Frozen):
    """An event: a newer revision of a value (fact) that another site gossips has arrived.

    `changed` is False if the payload has the same bytes as before.
    """

    lane: Lane
    origin: str
    revision: int
    payload: bytes
    changed: bool


class SuspicionRefuted(Frozen):
    """This node incremented its incarnation to refute an update about itself."""

    incarnation: int


class NameConflict(Frozen):
    """Another live node uses this node's site name."""

    address: str


type Event = (
    MemberUp
    | MemberSuspect
    | MemberAlive
    | MemberDown
    | MemberLeft
    | MemberChanged
    | MemberForgotten
    | FactReceived
    | SuspicionRefuted
    | NameConflict
)


class Notify(Frozen):
    event: Event


type Output = SendTo | WakeAt | StartPushPull | Notify
