"""Send scripted messages to one SWIM node and inspect its outputs."""

import random

from grid.swim.codec import decode, encode
from grid.swim.members import MemberState, MemberUpdate
from grid.swim.messages import (
    Event,
    Message,
    MessageKind,
    Notify,
    Output,
    SendTo,
)
from grid.swim.node import NodeCheckpoint, SwimNode
from grid.swim.tuning import Tuning, tuned

TUNING = tuned(1.0, 5.0)
EAST = MemberUpdate("east", "east:1", 11, 1)
WEST = MemberUpdate("west", "west:1", 22, 1)


def node(tuning: Tuning = TUNING, memory: NodeCheckpoint | None = None) -> SwimNode:
    made = SwimNode("here", "here:1", 99, random.Random(1), tuning, memory or NodeCheckpoint(0, {}, ()))
    made.join([], 0.0)
    return made


def message(kind: MessageKind, sender: MemberUpdate = EAST, **fields: object) -> bytes:
    return encode(Message(kind, **{"seq": 0, "digest": 0, **fields}, sender=sender))  # type: ignore[arg-type]


def sent(outputs: list[Output], kind: MessageKind) -> list[tuple[str, Message]]:
    decoded = [(o.address, decode(o.text)) for o in outputs if isinstance(o, SendTo)]
    return [(address, m) for address, m in decoded if isinstance(m, Message) and m.kind is kind]


def events(outputs: list[Output]) -> list[Event]:
    return [output.event for output in outputs if isinstance(output, Notify)]


def here(incarnation: int, state: MemberState, instance: int = 99) -> MemberUpdate:
    return MemberUpdate("here", "here:1", instance, incarnation, state)


def woken(subject: SwimNode, outputs: list[Output], until: float) -> list[Output]:
    """Return the given outputs plus those of every scheduled tick up to the deadline."""
    gathered = list(outputs)
    while subject.wake_at is not None and subject.wake_at <= until:
        gathered += subject.tick(subject.wake_at)
    return gathered
