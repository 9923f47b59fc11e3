"""Scheduling, content and merging of push/pull exchanges."""

import random
from dataclasses import replace

import pytest

from grid.swim.codec import MAX_ADDRESS, MAX_SITE, decode_exchange
from grid.swim.members import MemberState, MemberUpdate
from grid.swim.messages import (
    Event,
    Fact,
    FactReceived,
    Lane,
    MemberDown,
    MemberLeft,
    MemberSuspect,
    MemberUp,
    Message,
    MessageKind,
    SendTo,
    StartPushPull,
)
from grid.swim.node import SwimNode
from grid.swim.tuning import MAX_MEMBERS, MAX_OFFER
from tests.grid.swim.swim_nodes import EAST, TUNING, WEST, events, message, node, sent, woken


def test_a_death_from_a_push_pull_is_a_suspicion_first() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.0)
    outputs = subject.merge(message(MessageKind.EXCHANGE, updates=(WEST.as_state(MemberState.DEAD),)), 0.1)
    assert events(outputs) == [MemberSuspect("west")]


GONE = [
    pytest.param(MemberState.DEAD, MemberDown("west"), id="dead"),
    pytest.param(MemberState.LEFT, MemberLeft("west"), id="left"),
]


@pytest.mark.parametrize(("state", "event"), GONE)
def test_a_new_node_learns_tombstones_of_unknown_members(state: MemberState, event: Event) -> None:
    subject = node()
    outputs = subject.merge(message(MessageKind.EXCHANGE, updates=(WEST.as_state(state),)), 0.1)
    assert events(outputs) == [MemberUp("east", "east:1"), event]
    assert events(subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.2)) == [], "an old claim"
    assert decode_exchange(subject.offer(0.3)).updates == (EAST, WEST.as_state(state))  # type: ignore[union-attr]


@pytest.mark.parametrize("state", [MemberState.DEAD, MemberState.LEFT])
def test_an_old_node_does_not_relearn_expired_tombstones(
    state: MemberState,
) -> None:
    subject = node()
    now = TUNING.tombstone_ttl_s + 0.1
    outputs = subject.merge(message(MessageKind.EXCHANGE, updates=(WEST.as_state(state),)), now)
    assert events(outputs) == [MemberUp("east", "east:1")]


def test_tombstones_evict_nobody_from_a_full_table() -> None:
    subject = node(replace(TUNING, max_members=2))
    outputs = subject.merge(message(MessageKind.EXCHANGE, updates=(WEST.as_state(MemberState.LEFT),)), 0.1)
    assert events(outputs) == [MemberUp("east", "east:1")]


def test_a_large_fact_is_announced_and_fetched_from_who_announced_it() -> None:
    speaker, hearer = node(), SwimNode("east", "east:1", 11, random.Random(2), TUNING)
    speaker.receive(message(MessageKind.GOSSIP), 0.0)
    (text,) = [o.text for o in speaker.publish(Lane.CERT, bytes(5000), 1.0) if isinstance(o, SendTo)]
    assert StartPushPull("here:1") in hearer.receive(text, 50.0)
    reply, _ = speaker.answer(hearer.offer(50.2), 1.5)
    outputs = hearer.merge(reply, 50.5)
    assert FactReceived(Lane.CERT, "here", 1, bytes(5000), changed=True) in events(outputs)


def test_a_push_pull_carries_only_missing_data() -> None:
    one, other = node(), SwimNode("east", "east:1", 11, random.Random(2), TUNING)
    one.publish(Lane.CERT, bytes(50_000), 1.0)
    reply, _ = one.answer(other.offer(1.0), 1.0)
    assert len(reply) > 50_000
    other.merge(reply, 1.0)
    again, _ = one.answer(other.offer(2.0), 2.0)
    assert len(again) < 200, "both hold it"
    one.publish(Lane.CERT, bytes(50_000), 3.0)
    refreshed, _ = one.answer(other.offer(3.0), 3.0)
    assert len(refreshed) < 200, "the same bytes, said again"
    assert events(other.merge(refreshed, 3.0)) == [
        FactReceived(Lane.CERT, "here", 2, bytes(50_000), changed=False)
    ]
    _, outputs = other.answer(one.offer(4.0), 4.0)
    assert not any(isinstance(output, StartPushPull) for output in outputs)
    one.publish(Lane.CERT, bytes(60_000), 5.0)
    _, outputs = other.answer(one.offer(5.0), 5.0)
    assert StartPushPull("here:1") in outputs, "who is asked fetches what the asker has more"


def test_changes_of_a_large_fact_are_fetched_at_once_and_together() -> None:
    subject = node()
    exchanges = []
    for number in range(1, 6):
        fact = Fact(Lane.STATE, "east", number, 0.0, bytes([number] * 8), None)
        now = 10 + number * TUNING.gossip_interval_s / 2
        exchanges += subject.receive(message(MessageKind.GOSSIP, facts=(fact,)), now)
    exchanges += woken(subject, [], 10.99)
    asked = [output for output in exchanges if isinstance(output, StartPushPull)]
    assert 2 <= len(asked) <= 3, "the first, and the last of those that came meanwhile"


def test_a_welcomed_node_requests_a_full_sync() -> None:
    outputs = node().receive(message(MessageKind.WELCOME, digest=77), 0.1)
    assert StartPushPull("east:1") in outputs


def test_the_first_welcome_triggers_a_sync_even_with_equal_state() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.1)
    equal = subject.view.digest
    assert StartPushPull("east:1") in subject.receive(message(MessageKind.WELCOME, digest=equal), 0.2), (
        "who is gone"
    )
    subject.merge(message(MessageKind.EXCHANGE), 0.3)
    assert StartPushPull("east:1") not in subject.receive(message(MessageKind.WELCOME, digest=equal), 100.0)


@pytest.mark.parametrize("has_synchronised", [False, True])
def test_a_node_whose_welcome_was_lost_syncs_at_its_first_ack(has_synchronised) -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.0)
    if has_synchronised:
        subject.merge(message(MessageKind.EXCHANGE, WEST), 0.0)
    address, ping = sent(woken(subject, [], TUNING.probe_interval_s), MessageKind.PING)[0]
    sender = EAST if address == EAST.address else WEST
    ack = message(MessageKind.ACK, sender, seq=ping.seq, about="here", digest=77)
    outputs = subject.receive(ack, TUNING.probe_interval_s)
    assert (StartPushPull(address) in outputs) != has_synchronised


def test_an_offer_stays_within_its_size_limit() -> None:
    subject = node(replace(TUNING, max_members=MAX_MEMBERS))
    for number in range(MAX_MEMBERS):
        name = f"{number:04}".ljust(MAX_SITE, "n")
        subject.receive(message(MessageKind.GOSSIP, MemberUpdate(name, "a" * MAX_ADDRESS, number, 1)), 0.0)
        for lane in Lane:
            subject.view.apply_fact(Fact(lane, name, 1, 0.0, b"", bytes(900)), "a", 0.0)
    for lane in Lane:
        subject.publish(lane, bytes(900), 0.0)
    offer = subject.offer(1.0)
    assert 800_000 < len(offer) <= MAX_OFFER
    found = decode_exchange(offer)
    assert isinstance(found, Message)
    assert len(found.updates) == MAX_MEMBERS - 1
    assert len(found.facts) == (MAX_MEMBERS + 1) * len(Lane), "others' to their limit, and its own"
