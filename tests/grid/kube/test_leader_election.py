"""Lease acquisition, renewal, expiry and release."""

from dataclasses import dataclass, field

import pytest

from grid.kube.api import LEASE, KubeError
from grid.kube.leader_election import LeaderElector, LeaseTiming
from tests.grid.kit.fake_kube import FakeKube

TERMS = LeaseTiming(lease_s=3.0, renew_s=2.0, retry_s=0.5)


@dataclass
class Hands:
    """A manual clock."""

    at: float = 0.0
    candidates: list[LeaderElector] = field(default_factory=list)

    def candidate(self, kube: FakeKube, identity: str) -> LeaderElector:
        return LeaderElector(
            kube, "grid-system", "grid-operator", identity, lambda: self.at, lambda: self.at, TERMS
        )


async def stand(candidate: LeaderElector) -> bool:
    """Run one iteration of the election loop in `run`."""
    await candidate._acquire_or_renew()
    return candidate.is_leader


async def test_the_first_leads_and_keeps_leading() -> None:
    kube, hands = FakeKube(), Hands()
    one, other = hands.candidate(kube, "one"), hands.candidate(kube, "other")
    for _ in range(20):
        assert await stand(one)
        assert not await stand(other)
        hands.at += 0.5


async def test_a_standby_takes_over_only_after_the_lease_expires() -> None:
    kube, hands = FakeKube(), Hands()
    one, other = hands.candidate(kube, "one"), hands.candidate(kube, "other")
    assert await stand(one)
    taken_at = None
    for _ in range(20):
        hands.at += 0.25
        if await stand(other) and taken_at is None:
            taken_at = hands.at
        assert not (one.is_leader and other.is_leader)
    assert taken_at == 3.25, "seen first at 0.25, free 3 s after that"
    lease = await kube.get(LEASE, "grid-operator", "grid-system")
    assert (lease["spec"]["holderIdentity"], lease["spec"]["leaseTransitions"]) == ("other", 2)


async def test_a_leader_that_cannot_renew_steps_down_by_itself() -> None:
    kube, hands = FakeKube(), Hands()
    one = hands.candidate(kube, "one")
    assert await stand(one)
    hands.at = 1.9
    assert one.is_leader
    hands.at = 2.0
    assert not one.is_leader


async def test_a_lease_that_is_released_is_taken_at_once() -> None:
    kube, hands = FakeKube(), Hands()
    one, other = hands.candidate(kube, "one"), hands.candidate(kube, "other")
    assert await stand(one)
    assert not await stand(other)
    await one.release()
    assert not one.is_leader
    assert await stand(other)
    await one.release()
    assert other.is_leader, "who does not lead releases nothing"


async def test_the_loser_of_an_election_race_becomes_a_follower() -> None:
    kube, hands = FakeKube(), Hands()
    one = hands.candidate(kube, "one")
    assert await stand(one)
    hands.at = 1.0
    kube.faults += [KubeError(409, "Conflict")]
    with pytest.raises(KubeError):
        await stand(one)
    assert one.is_leader, "its last renewal still holds"
    kube.faults += [KubeError(500, "InternalError")]
    await one.release()
    assert not one.is_leader


async def test_a_leader_steps_down_when_its_lease_is_taken() -> None:
    kube, hands = FakeKube(), Hands()
    one, other = hands.candidate(kube, "one"), hands.candidate(kube, "other")
    assert await stand(one)
    assert not await stand(other)
    hands.at = 3.5
    assert await stand(other)
    assert not await stand(one)
