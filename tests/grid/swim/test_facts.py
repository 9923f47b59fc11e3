"""Fact revisions and ages, and fetching of large payloads."""

import pytest

from grid.swim.codec import MAX_COUNT, EncodeError
from grid.swim.facts import FETCH_TRIES, FactStore, digest_of, next_revision
from grid.swim.messages import Fact, Lane
from grid.swim.tuning import MAX_INLINE, MAX_PAYLOAD

LARGE = bytes(MAX_INLINE + 1)


def fact(revision: int, payload: bytes | None = b"x", age_s: float = 0.0, origin: str = "east") -> Fact:
    return Fact(Lane.STATE, origin, revision, age_s, digest_of(payload or LARGE), payload)


def test_only_a_higher_revision_is_an_update() -> None:
    facts = FactStore(9)
    assert facts.apply(fact(2), "a:1", 0.0)
    assert facts.apply(fact(2), "b:1", 1.0) is None
    assert facts.apply(fact(1, b"y"), "a:1", 0.0) is None
    held = facts.apply(fact(3, b"z"), "a:1", 0.0)
    assert held is not None
    assert (held.revision, held.payload, facts.revisions("east")) == (3, b"z", {Lane.STATE: 3})


def test_a_revision_tie_resolves_the_same_way_everywhere() -> None:
    one, other = FactStore(9), FactStore(9)
    for facts, order in ((one, b"xy"), (other, b"yx")):
        for byte in order:
            facts.apply(fact(2, bytes([byte])), "a:1", 0.0)
    assert [held.payload for held in one] == [held.payload for held in other]
    assert one.digest == other.digest


def test_lanes_and_origins_do_not_touch_each_other() -> None:
    facts = FactStore(9)
    facts.apply(fact(5), "a:1", 0.0)
    assert facts.apply(Fact(Lane.CERT, "east", 1, 0.0, digest_of(b"c"), b"c"), "a:1", 0.0)
    assert facts.apply(fact(1, origin="west"), "a:1", 0.0)
    assert len(list(facts)) == 3


def test_fact_age_accumulates_across_hops() -> None:
    facts = FactStore(9)
    held = facts.apply(fact(1, age_s=4.0), "a:1", 100.0)
    assert held is not None
    assert held.published_at == 96.0


def test_an_announced_fact_is_requested_from_its_announcer_until_received() -> None:
    facts = FactStore(9)
    assert facts.apply(fact(1, None), "a:1", 0.0) is None
    assert facts.due_fetches(0.0, 5.0, {}) == ["a:1"]
    assert facts.due_fetches(1.0, 5.0, {}) == []
    assert facts.due_fetches(5.0, 5.0, {}) == ["a:1"]
    assert facts.apply(fact(1, LARGE), "b:1", 6.0)
    assert not facts.fetches


def test_pending_fetches_end() -> None:
    facts = FactStore(9)
    facts.apply(fact(1, None), "a:1", 0.0)
    asked = [facts.due_fetches(float(t), 1.0, {}) for t in range(20)]
    assert sum(map(len, asked)) == FETCH_TRIES
    assert not facts.fetches


def test_a_refresh_of_large_bytes_that_are_held_needs_no_fetch() -> None:
    facts = FactStore(9)
    facts.apply(fact(1, LARGE), "a:1", 0.0)
    held = facts.apply(fact(2, None), "a:1", 9.0)
    assert held is not None
    assert (held.revision, held.payload, held.published_at) == (2, LARGE, 9.0)
    assert not facts.fetches


def test_large_ones_are_announced_by_datagram_and_whole_by_stream() -> None:
    held = FactStore(9).publish(Lane.CERT, "east", 1, LARGE, 0.0)
    assert len(held.encode(1.0, whole=False)) < 60
    assert len(held.encode(1.0, whole=True)) > MAX_INLINE


def test_the_digest_depends_only_on_stored_facts() -> None:
    one, other = FactStore(9), FactStore(9)
    one.apply(fact(1), "a:1", 0.0)
    one.apply(fact(3), "a:1", 0.0)
    other.apply(fact(3, age_s=2.0), "b:1", 5.0)
    assert one.digest == other.digest != 0
    other.forget("east")
    assert other.digest == 0


def test_the_store_is_bounded() -> None:
    facts = FactStore(2)
    heard = [facts.apply(fact(1, origin=f"site-{n}"), "a:1", 0.0) for n in range(4)]
    assert [held is not None for held in heard] == [True, True, False, False]
    facts.apply(fact(1, None, origin="x"), "a:1", 0.0)
    with pytest.raises(EncodeError):
        facts.publish(Lane.STATE, "east", 1, bytes(MAX_PAYLOAD + 1), 0.0)


def test_strangers_are_long_silent_non_members() -> None:
    facts = FactStore(9)
    facts.apply(fact(1), "a:1", 0.0)
    facts.apply(fact(1, origin="west"), "a:1", 50.0)
    assert facts.orphaned_origins({"north": None}, 10.0) == ["east"]
    assert facts.orphaned_origins({"east": None}, 10.0) == []


def test_revisions_are_capped_by_the_wire_format() -> None:
    assert (next_revision(0), next_revision(MAX_COUNT)) == (1, MAX_COUNT)
