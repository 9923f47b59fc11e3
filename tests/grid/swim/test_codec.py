"""Round trips, malformed input and forward compatibility of the wire format."""

import struct

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from grid.seal import aead
from grid.swim import codec
from grid.swim.codec import MAX_ADDRESS, MAX_COUNT, MAX_SITE, EncodeError, decode, encode
from grid.swim.members import MemberState, MemberUpdate
from grid.swim.messages import DecodeFailure, Fact, Lane, Message, MessageKind
from grid.swim.tuning import MAX_EXCHANGE, MAX_TEXT

pytestmark = pytest.mark.slow

EAST = MemberUpdate("east", "127.0.0.1:7946", 7, 3)
PING = Message(MessageKind.PING, 9, 5, EAST, about="west")

names = st.text(st.characters(codec="utf-8", categories=["L", "N", "P"]), min_size=1, max_size=32)
counts = st.integers(0, MAX_COUNT)
words = st.integers(0, 2**32 - 1)
updates = st.builds(
    MemberUpdate,
    names,
    names.filter(lambda n: len(n.encode()) <= MAX_ADDRESS),
    words,
    counts,
    st.sampled_from(MemberState),
)
facts = st.builds(
    Fact,
    st.sampled_from(Lane),
    names,
    counts,
    st.integers(0, 2**32 - 1).map(lambda ms: ms / 1000),
    st.binary(min_size=8, max_size=8),
    st.none() | st.binary(max_size=64),
)
messages = st.builds(
    Message,
    st.sampled_from(MessageKind),
    words,
    words,
    updates,
    names | st.just(""),
    st.just("") | st.just("10.0.0.1:7946"),
    st.lists(updates, max_size=5).map(tuple),
    st.lists(facts, max_size=5).map(tuple),
)


def test_the_size_limit_matches_the_encryption_layer() -> None:
    assert MAX_TEXT == aead.MAX_TEXT


@given(messages)
def test_messages_round_trip(message: Message) -> None:
    heard = decode(encode(message), MAX_EXCHANGE)
    assert isinstance(heard, Message)
    assert [round(f.age_s, 3) for f in heard.facts] == pytest.approx(
        [f.age_s for f in message.facts], abs=0.0011
    )
    assert _without_ages(heard) == _without_ages(message)


def _without_ages(message: Message) -> object:
    facts = [(f.lane, f.origin, f.revision, f.digest, f.payload) for f in message.facts]
    return (
        message.kind,
        message.seq,
        message.digest,
        message.sender,
        message.about,
        message.at,
        message.updates,
        facts,
    )


@given(st.binary(max_size=MAX_TEXT + 20))
@example(b"")
@example(b"\x01")
@example(b"\x01" * 1300)
def test_any_bytes_are_a_message_or_malformed(text: bytes) -> None:
    assert isinstance(decode(text), Message | DecodeFailure)


@given(messages, st.data())
def test_a_damaged_message_is_a_message_or_malformed(message: Message, data: st.DataObject) -> None:
    text = bytearray(encode(message))
    for _ in range(data.draw(st.integers(1, 4))):
        text[data.draw(st.integers(0, len(text) - 1))] = data.draw(st.integers(0, 255))
    cut = data.draw(st.integers(0, len(text)))
    assert isinstance(decode(bytes(text[:cut]), MAX_EXCHANGE), Message | DecodeFailure)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        pytest.param(b"", DecodeFailure.MALFORMED, id="nothing"),
        pytest.param(
            b"\x02" + encode(PING)[1:], DecodeFailure.VERSION, id="another version is dropped whole"
        ),
        pytest.param(encode(PING)[:-1], DecodeFailure.MALFORMED, id="cut short"),
        pytest.param(encode(PING) + b"\x01", DecodeFailure.MALFORMED, id="half a section's head"),
        pytest.param(
            encode(PING) + b"\x01\0\0\xff\xff", DecodeFailure.MALFORMED, id="a section longer than the text"
        ),
        pytest.param(encode(PING) + bytes(MAX_TEXT), DecodeFailure.TOO_LARGE, id="too large"),
        pytest.param(
            encode(PING).replace(b"east", b"ea\nt"),
            DecodeFailure.MALFORMED,
            id="a control character in a name",
        ),
        pytest.param(
            encode(PING).replace(b"east", b"ea\xfft"), DecodeFailure.MALFORMED, id="a name that is no UTF-8"
        ),
    ],
)
def test_a_malformed_message_has_a_reason(text: bytes, why: DecodeFailure) -> None:
    assert decode(text) is why


def test_an_unknown_kind_is_read_for_its_claims() -> None:
    text = bytearray(encode(Message(MessageKind.GOSSIP, 0, 0, EAST, updates=(EAST,))))
    text[1] = 99
    heard = decode(bytes(text))
    assert isinstance(heard, Message)
    assert (heard.kind, heard.updates) == (None, (EAST,))


def test_an_unknown_section_is_skipped() -> None:
    heard = decode(
        encode(PING) + struct.pack(">BI", 77, 3) + b"new" + codec.sections([codec.encode_update(EAST)], [])
    )
    assert isinstance(heard, Message)
    assert heard.updates == (EAST,)


def test_bytes_after_a_claims_address_are_skipped() -> None:
    longer = codec.encode_update(EAST)[1:] + b"later"
    heard = decode(
        encode(PING) + codec.sections([bytes((len(longer),)) + longer, codec.encode_update(EAST)], [])
    )
    assert isinstance(heard, Message)
    assert heard.updates == (EAST, EAST)


def test_a_claim_of_an_unknown_state_and_a_fact_of_an_unknown_lane_are_skipped() -> None:
    strange = bytearray(codec.encode_update(EAST))
    strange[1] = 200
    fact = bytearray(codec.encode_fact(Fact(Lane.CERT, "east", 1, 0.0, bytes(8), b"x")))
    fact[4] = 200
    heard = decode(encode(PING) + codec.sections([bytes(strange)], [bytes(fact)]))
    assert isinstance(heard, Message)
    assert (heard.updates, heard.facts) == ((), ())


@pytest.mark.parametrize(
    "claim",
    [
        pytest.param(MemberUpdate("", "a:1", 1, 1), id="no name"),
        pytest.param(MemberUpdate("s" * (MAX_SITE + 1), "a:1", 1, 1), id="a name too long"),
        pytest.param(MemberUpdate("east", "a" * (MAX_ADDRESS + 1), 1, 1), id="an address too long"),
    ],
)
def test_oversized_content_is_not_encoded(claim: MemberUpdate) -> None:
    with pytest.raises(EncodeError):
        codec.encode_update(claim)
