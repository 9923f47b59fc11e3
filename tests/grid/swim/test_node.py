"""One SWIM node's responses to scripted messages."""

import random
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grid.swim.codec import decode_exchange, encode
from grid.swim.facts import digest_of
from grid.swim.members import MemberState, MemberUpdate
from grid.swim.messages import (
    Event,
    Fact,
    FactReceived,
    Lane,
    MemberAlive,
    MemberChanged,
    MemberDown,
    MemberForgotten,
    MemberLeft,
    MemberSuspect,
    MemberUp,
    Message,
    MessageKind,
    NameConflict,
    Output,
    SendTo,
    SuspicionRefuted,
    WakeAt,
)
from grid.swim.node import NodeCheckpoint, SwimNode
from grid.swim.tuning import MAX_TEXT
from tests.grid.swim.swim_nodes import EAST, TUNING, WEST, events, here, message, node, sent, woken


def test_a_timer_that_goes_off_early_is_set_again() -> None:
    subject = node()
    due = subject.wake_at
    assert due is not None
    assert subject.tick(due - 0.0001) == [WakeAt(due)]


def test_a_ping_is_answered_at_the_advertised_address() -> None:
    outputs = node().receive(message(MessageKind.PING, seq=5, about="here"), 0.1)
    ((address, ack),) = sent(outputs, MessageKind.ACK)
    assert (address, ack.seq, ack.about, ack.sender.site) == ("east:1", 5, "east", "here")
    assert events(outputs) == [MemberUp("east", "east:1")]


def test_a_ping_for_another_name_is_not_answered() -> None:
    subject = node()
    assert not sent(subject.receive(message(MessageKind.PING, seq=5, about="other"), 0.1), MessageKind.ACK)
    assert subject.view.counts["misdirected"] == 1


def test_a_joiner_is_welcomed_with_members() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.1)
    north = MemberUpdate("north", "north:1", 33, 1)
    ((address, welcome),) = sent(subject.receive(message(MessageKind.JOIN, north), 0.2), MessageKind.WELCOME)
    assert address == "north:1"
    assert {EAST, WEST} <= set(welcome.updates)


def test_a_suspicion_of_this_node_is_refuted_at_once() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.1)
    outputs = subject.receive(
        message(MessageKind.PING, seq=1, about="here", updates=(here(1, MemberState.SUSPECT),)), 1.0
    )
    ((_, ack),) = sent(outputs, MessageKind.ACK)
    assert ack.sender == here(2, MemberState.ALIVE)
    assert SuspicionRefuted(2) in events(outputs)


def test_an_old_suspicion_of_this_node_is_ignored() -> None:
    subject = node(memory=NodeCheckpoint(6, {}, ()))
    outputs = subject.receive(message(MessageKind.GOSSIP, updates=(here(6, MemberState.DEAD),)), 0.1)
    assert subject.view.me.incarnation == 7
    assert SuspicionRefuted(8) not in events(outputs)


def test_a_silent_member_is_probed_indirectly_then_suspected_then_dead() -> None:
    subject = node()
    outputs = subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.0)
    outputs = woken(subject, outputs, 20.0)
    assert sent(outputs, MessageKind.PING_REQ)
    assert events(outputs) == [
        MemberUp("east", "east:1"),
        MemberUp("west", "west:1"),
        *(MemberSuspect(s) for s in _order(outputs)),
        *(MemberDown(s) for s in _order(outputs)),
    ]


def _order(outputs: list[Output]) -> list[str]:
    return [event.site for event in events(outputs) if isinstance(event, MemberSuspect)]


def test_a_suspect_is_told_so_in_its_next_ping() -> None:
    subject = node()
    outputs = woken(subject, subject.receive(message(MessageKind.GOSSIP), 0.0), 4.0)
    pings = [m for _, m in sent(outputs, MessageKind.PING)]
    assert EAST.as_state(MemberState.SUSPECT) in pings[-1].updates


def test_a_suspect_is_asked_each_round_until_it_answers() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP, EAST, updates=(WEST.as_state(MemberState.SUSPECT),)), 0.1)
    asked = [
        address for address, _ in sent(woken(subject, [], 3.5), MessageKind.PING) if address == WEST.address
    ]
    assert len(asked) >= 3
    refuted = MemberUpdate(WEST.site, WEST.address, WEST.instance, 2)
    subject.receive(message(MessageKind.ACK, refuted), 3.6)
    later = sent(woken(subject, [], 4.5), MessageKind.PING)
    assert sum(address == WEST.address for address, _ in later) <= 1, "its turn in the ring, and no more"


def test_a_pause_is_detected_once_and_extends_suspicion_timeouts() -> None:
    subject = node()
    woken(subject, subject.receive(message(MessageKind.GOSSIP), 0.0), 3.0)
    deadline = subject.view.suspects["east"]
    for late in (100.0, 100.01, 100.02):
        subject.receive(message(MessageKind.GOSSIP, WEST), late)
    assert subject.view.counts["slept"] == 1
    assert deadline + 90 < subject.view.suspects["east"] < deadline + 100
    outputs = woken(subject, subject.tick(100.03), 120.0)
    assert MemberDown("east") in events(outputs)


def test_a_refutation_ends_the_suspicion() -> None:
    subject = node()
    woken(subject, subject.receive(message(MessageKind.GOSSIP), 0.0), 3.0)
    assert "east" in subject.view.suspects
    outputs = subject.receive(message(MessageKind.GOSSIP, MemberUpdate("east", "east:1", 11, 2)), 3.1)
    assert events(outputs) == [MemberAlive("east")]
    assert not subject.view.suspects


def test_any_message_from_a_dead_member_gets_a_death_notice() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.0)
    subject.receive(message(MessageKind.GOSSIP, WEST, updates=(EAST.as_state(MemberState.DEAD),)), 0.1)
    told = sent(subject.receive(message(MessageKind.GOSSIP), 0.2), MessageKind.GOSSIP)
    assert EAST.as_state(MemberState.DEAD) in [
        m.updates[0] for address, m in told if address == "east:1" and m.updates
    ]


def test_an_indirect_probe_relays_the_ack() -> None:
    subject = node()
    outputs = subject.receive(message(MessageKind.PING_REQ, seq=40, about="west", at="west:1"), 0.1)
    ((address, ping),) = sent(outputs, MessageKind.PING)
    assert (address, ping.about) == ("west:1", "west")
    outputs = subject.receive(message(MessageKind.ACK, WEST, seq=ping.seq, about="here"), 0.2)
    ((address, relayed),) = sent(outputs, MessageKind.RELAYED_ACK)
    assert (address, relayed.seq, relayed.about) == ("east:1", 40, "west")


def test_a_relayed_answer_counts() -> None:
    subject = node()
    outputs = woken(subject, subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.0), 1.0)
    ping = sent(outputs, MessageKind.PING)[-1][1]
    other = WEST if ping.about == "east" else EAST
    subject.receive(message(MessageKind.RELAYED_ACK, other, seq=ping.seq, about=ping.about), 1.1)
    assert "west" not in subject.view.suspects
    woken(subject, subject.tick(1.2), 2.0)
    assert ping.about not in subject.view.suspects


def test_a_leave_from_a_not_yet_known_member_is_accepted() -> None:
    subject = node()
    assert events(subject.receive(message(MessageKind.GOSSIP, WEST.as_state(MemberState.LEFT)), 0.1)) == [
        MemberLeft("west")
    ]
    assert not subject.view.table.living


def test_a_new_address_or_restart_is_a_member_change() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.0)
    moved = MemberUpdate("east", "east:2", 11, 2)
    assert events(subject.receive(message(MessageKind.GOSSIP, moved), 0.1)) == [
        MemberChanged("east", "east:2")
    ]


def test_a_leave_is_sent_to_all_of_a_small_group_and_then_gossip_stops() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP, updates=(WEST,)), 0.0)
    said = sent(subject.leave(1.0), MessageKind.GOSSIP)
    assert {(address, m.sender.state) for address, m in said} == {
        ("east:1", MemberState.LEFT),
        ("west:1", MemberState.LEFT),
    }
    assert (
        subject.tick(2.0)
        == subject.receive(message(MessageKind.PING, about="here"), 2.0)
        == subject.leave(3.0)
        == []
    )


def test_a_leave_is_reported_as_a_leave() -> None:
    subject = node()
    subject.receive(message(MessageKind.GOSSIP), 0.0)
    assert events(subject.receive(message(MessageKind.GOSSIP, EAST.as_state(MemberState.LEFT)), 1.0)) == [
        MemberLeft("east")
    ]


def test_a_previous_incarnation_is_superseded_without_a_name_conflict() -> None:
    subject = node()
    outputs = subject.receive(
        message(MessageKind.GOSSIP, updates=(here(9, MemberState.ALIVE, instance=5),)), 0.1
    )
    assert events(outputs)[1:] == [SuspicionRefuted(10)]
    outputs = subject.receive(
        message(MessageKind.GOSSIP, updates=(here(9, MemberState.DEAD, instance=5),)), 0.2
    )
    assert not any(isinstance(event, NameConflict) for event in events(outputs))


def test_a_name_conflict_is_reported_and_refutations_are_bounded() -> None:
    subject = node()
    seen: list[Event] = []
    for incarnation in range(2, 60, 2):
        rival = MemberUpdate("here", "rival:1", 5, incarnation)
        seen += events(subject.receive(message(MessageKind.GOSSIP, updates=(rival,)), 1 + incarnation / 100))
    assert seen.count(NameConflict("rival:1")) == 1
    assert sum(isinstance(event, SuspicionRefuted) for event in seen) == 2


def test_a_fact_is_sent_immediately_and_delivered_once() -> None:
    speaker, hearer = node(), SwimNode("east", "east:1", 11, random.Random(2), TUNING)
    speaker.receive(message(MessageKind.GOSSIP), 0.0)
    outputs = speaker.publish(Lane.STATE, b"capacity", 1.0)
    ((address, gossip),) = sent(outputs, MessageKind.GOSSIP)
    assert address == "east:1"
    (text,) = [o.text for o in outputs if isinstance(o, SendTo)]
    heard = [e for e in events(hearer.receive(text, 50.0)) if isinstance(e, FactReceived)]
    assert heard == [FactReceived(Lane.STATE, "here", 1, b"capacity", changed=True)]
    assert not [e for e in events(hearer.receive(text, 50.1)) if isinstance(e, FactReceived)]
    assert gossip.facts[0].digest == digest_of(b"capacity")


def test_revisions_continue_after_a_restart() -> None:
    subject = node(memory=NodeCheckpoint(3, {Lane.STATE: 41}, ("east:1",)))
    subject.publish(Lane.STATE, b"x", 1.0)
    assert subject.memory() == NodeCheckpoint(4, {Lane.STATE: 42}, ("east:1",))


def test_facts_from_before_a_restart_are_superseded() -> None:
    subject = node()
    old = Fact(Lane.STATE, "here", 70, 0.0, digest_of(b"old"), b"old")
    subject.receive(message(MessageKind.GOSSIP, facts=(old,)), 0.1)
    subject.publish(Lane.STATE, b"new", 1.0)
    assert subject.memory().revisions == {Lane.STATE: 71}
    subject.receive(
        message(MessageKind.GOSSIP, facts=(Fact(Lane.STATE, "here", 90, 0.0, digest_of(b"o"), b"o"),)), 2.0
    )
    held = subject.view.facts.get(Lane.STATE, "here")
    assert held is not None
    assert (held.revision, held.payload) == (91, b"new")


def test_facts_from_before_a_restart_remain_until_republished() -> None:
    subject = node()
    old = Fact(Lane.CERT, "here", 70, 0.0, digest_of(b"old"), b"old")
    outputs = subject.receive(message(MessageKind.GOSSIP, facts=(old,)), 0.1)
    assert not any(isinstance(event, FactReceived) for event in events(outputs))
    held = subject.view.facts.get(Lane.CERT, "here")
    assert held is not None
    assert (held.revision, held.payload) == (70, b"old")


def test_a_full_table_evicts_tombstones() -> None:
    subject = node(replace(TUNING, max_members=4))
    crowd = tuple(MemberUpdate(f"site-{n}", f"site-{n}:1", n, 1) for n in range(9))
    subject.receive(message(MessageKind.GOSSIP, updates=crowd), 0.0)
    assert subject.view.size == 4
    assert subject.view.counts["table_full"] == 7
    subject.receive(message(MessageKind.GOSSIP, updates=(crowd[0].as_state(MemberState.LEFT),)), 1.0)
    outputs = subject.receive(message(MessageKind.GOSSIP, updates=(crowd[8],)), 1.1)
    assert events(outputs) == [MemberForgotten("site-0"), MemberUp("site-8", "site-8:1")]


def test_tombstones_expire_with_their_facts() -> None:
    subject = node(replace(TUNING, tombstone_ttl_s=30.0))
    said = Fact(Lane.STATE, "east", 1, 0.0, digest_of(b"x"), b"x")
    subject.receive(message(MessageKind.GOSSIP, facts=(said,)), 0.0)
    outputs = subject.receive(message(MessageKind.GOSSIP, EAST.as_state(MemberState.LEFT)), 0.1)
    assert list(subject.view.facts)
    outputs = woken(subject, outputs, 60.0)
    assert MemberForgotten("east") in events(outputs)
    assert not list(subject.view.facts)


def test_join_attempts_back_off_but_never_stop() -> None:
    subject = SwimNode("here", "here:1", 99, random.Random(1), TUNING)
    outputs = woken(subject, subject.join(["seed:1"], 0.0), 600.0)
    calls = len(sent(outputs, MessageKind.JOIN))
    assert 12 <= calls <= 12 + 600 / TUNING.reconnect_interval_s * 2
    assert {address for address, _ in sent(outputs, MessageKind.JOIN)} == {"seed:1"}


@pytest.mark.parametrize(
    "text", [b"", b"\x02abc", b"\x01", bytes(2000)], ids=["nothing", "later", "short", "long"]
)
def test_what_is_malformed_is_counted_and_changes_nothing(text: bytes) -> None:
    subject = node()
    outputs = subject.receive(text, 0.1)
    assert not events(outputs)
    assert sum(subject.view.counts.values()) == 1


strange_claims = st.builds(
    MemberUpdate,
    st.sampled_from(["here", "east", "west", "x"]),
    st.sampled_from(["here:1", "a:1"]),
    st.integers(0, 3) | st.just(99),
    st.integers(0, 5) | st.just(2**63 - 1),
    st.sampled_from(MemberState),
)
strange_facts = st.builds(
    Fact,
    st.sampled_from(Lane),
    st.sampled_from(["here", "east", "x"]),
    st.integers(0, 5) | st.just(2**63 - 1),
    st.just(0.0),
    st.just(bytes(8)),
    st.none() | st.binary(max_size=1200),
)
strange = st.builds(
    Message,
    st.sampled_from(MessageKind),
    st.integers(0, 5),
    st.integers(0, 1),
    strange_claims,
    st.sampled_from(["", "here", "east"]),
    st.sampled_from(["", "a:1"]),
    st.lists(strange_claims, max_size=4).map(tuple),
    st.lists(strange_facts, max_size=3).map(tuple),
)


@pytest.mark.slow
@settings(deadline=None)
@given(st.lists(st.tuples(strange, st.floats(0, 3), st.booleans()), max_size=15))
def test_arbitrary_messages_never_crash_the_node(history: list[tuple[Message, float, bool]]) -> None:
    """Any well-formed messages, by datagram or stream, at any pace: no error, no message over the limit."""
    subject, now = node(), 0.0
    for said, pause_s, by_stream in history:
        now += pause_s
        text = encode(said)
        outputs = subject.merge(text, now) if by_stream else subject.receive(text, now)
        outputs += subject.tick(now)
        assert all(len(o.text) <= MAX_TEXT for o in outputs if isinstance(o, SendTo))
        assert all(o.instant >= 0 for o in outputs if isinstance(o, WakeAt))
        assert subject.view.me.state is MemberState.ALIVE
    assert isinstance(decode_exchange(subject.offer(now)), Message)


@pytest.mark.parametrize("state", [MemberState.SUSPECT, MemberState.DEAD, MemberState.LEFT])
def test_a_node_takes_its_name_back_when_the_other_instance_fails(state: MemberState) -> None:
    subject = node()
    for incarnation in (2, 4, 6):
        subject.receive(message(MessageKind.GOSSIP, updates=(here(incarnation, MemberState.ALIVE, 5),)), 0.1)
    assert (subject.view.me.incarnation, subject.view.counts["name_conflict_updates"]) == (5, 3)
    outputs = subject.receive(message(MessageKind.GOSSIP, updates=(here(6, state, 5),)), 0.2)
    assert events(outputs) == [SuspicionRefuted(7)]
