"""Precedence of membership updates and tombstone eviction."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.swim.codec import encode_update
from grid.swim.members import MembershipList, MemberState, MemberUpdate

updates = st.builds(
    MemberUpdate,
    st.just("east"),
    st.sampled_from(["a:1", "b:1"]),
    st.integers(0, 2),
    st.integers(0, 2),
    st.sampled_from(MemberState),
)


def claim(
    site: str = "east", incarnation: int = 1, state: MemberState = MemberState.ALIVE, instance: int = 1
) -> MemberUpdate:
    return MemberUpdate(site, f"{site}:1", instance, incarnation, state)


@pytest.mark.parametrize(
    ("stronger", "weaker"),
    [
        pytest.param(
            claim(state=MemberState.SUSPECT), claim(), id="a suspicion beats life of the same incarnation"
        ),
        pytest.param(
            claim(incarnation=2), claim(state=MemberState.SUSPECT), id="a refutation beats the suspicion"
        ),
        pytest.param(
            claim(state=MemberState.DEAD), claim(state=MemberState.SUSPECT), id="a death beats the suspicion"
        ),
        pytest.param(
            claim(incarnation=2), claim(state=MemberState.DEAD), id="who comes back beats its death"
        ),
        pytest.param(
            claim(state=MemberState.LEFT), claim(state=MemberState.DEAD), id="a goodbye is more than a death"
        ),
        pytest.param(
            claim(incarnation=2), claim(state=MemberState.DEAD), id="an old death does not touch the new life"
        ),
    ],
)
def test_claim_precedence(stronger: MemberUpdate, weaker: MemberUpdate) -> None:
    assert stronger.overrides(weaker)
    assert not weaker.overrides(stronger)


@given(updates, updates, updates)
def test_claim_precedence_is_a_total_order(a: MemberUpdate, b: MemberUpdate, c: MemberUpdate) -> None:
    assert a.overrides(b) + b.overrides(a) == (a != b)
    assert not (a.overrides(b) and b.overrides(c)) or a.overrides(c)


@pytest.mark.slow
@given(st.lists(updates, min_size=1, max_size=12), st.randoms(use_true_random=False))
def test_the_table_is_independent_of_claim_order(heard: list[MemberUpdate], chance: random.Random) -> None:
    def table_of(order: list[MemberUpdate]) -> tuple[MemberUpdate, int, int]:
        table = MembershipList(8)
        for one in order:
            held = table.get(one.site)
            if held is None or one.overrides(held.update):
                table.put(one, encode_update(one), 0.0)
        return next(iter(table)).update, table.digest, len(table.living)

    again = heard * 2
    chance.shuffle(again)
    assert table_of(heard) == table_of(again)


def test_tombstones_are_kept_oldest_first() -> None:
    table = MembershipList(8)
    for number, site in enumerate(["a", "b", "c"]):
        table.put(claim(site), encode_update(claim(site)), 0.0)
        gone = claim(site, state=MemberState.DEAD)
        table.put(gone, encode_update(gone), float(number))
    assert table.oldest_gone() == "a"
    assert table.oldest_gone(before=-1.0) is None
    table.forget("a")
    back = claim("b", 2)
    table.put(back, encode_update(back), 5.0)
    assert (table.oldest_gone(), [m.site for m in table.living], [m.site for m in table.dead()]) == (
        "c",
        ["b"],
        ["c"],
    )


def test_the_digest_covers_only_live_members() -> None:
    one, other = MembershipList(8), MembershipList(8)
    for site in ("a", "b"):
        one.put(claim(site), encode_update(claim(site)), 0.0)
    for site in ("b", "c", "a"):
        other.put(claim(site), encode_update(claim(site)), 9.0)
    assert one.digest != other.digest
    gone = claim("c", state=MemberState.LEFT)
    other.put(gone, encode_update(gone), 10.0)
    assert one.digest == other.digest
