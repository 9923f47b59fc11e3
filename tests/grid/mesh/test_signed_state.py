"""State counts only from the holder of a site's pinned key, and always fits in one payload."""

from dataclasses import replace
from itertools import permutations

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from grid.mesh.gossip import GossipPublisher, GossipReceiver, LocalSiteInfo
from grid.mesh.model import SignatureResult, SiteMetadata
from grid.mesh.signed_state import UNPINNED, SignaturePolicy, verify_state
from grid.seal.signature import load_signing_key
from grid.swim.messages import FactReceived, Lane, MemberUp
from grid.swim.tuning import MAX_PAYLOAD
from tests.grid.kit.observed_states import NOW, capacity
from tests.grid.mesh.signing import pin, self_signed

KEY = load_signing_key(*self_signed("east"))
NEXT_KEY = load_signing_key(*self_signed("east", ec.generate_private_key(ec.SECP256R1())))
WEST_KEY = load_signing_key(*self_signed("west"))
VERIFIED, UNSIGNED, REJECTED = SignatureResult


def facts(label, key=KEY, revision=1, grid_id="grid", site="east"):
    """Return facts from east whose provider, gateway host and zone are all *label*. The state is last."""
    info = LocalSiteInfo(SiteMetadata(sovereignty_zone=label), f"{label}:1", key=key)
    due = GossipPublisher(site, grid_id).due([capacity("east", label)], info, revision, NOW)
    return [FactReceived(lane, "east", revision, payload, changed=True) for lane, payload in due]


class Peer:
    def __init__(self, *keys, required=None):
        self.receiver = GossipReceiver("production", grid_id="grid")
        self.receiver.handle(MemberUp("east", "east:7946"), 0, NOW)
        self.trust(*keys, required=required)

    def trust(self, *keys, required=None, now=NOW):
        policy = SignaturePolicy(tuple(pin(key.certificate) for key in keys), required) if keys else UNPINNED
        self.receiver.policy = lambda _: policy
        self.receiver.verify("east", now)
        return self.hear([])

    def hear(self, received, now=NOW):
        """Return the labels in use and the signature result."""
        for fact in received:
            self.receiver.handle(fact, 0, now)
        member = self.receiver.members["east"]
        labels = {each.provider for each in self.receiver.capacities()} or {""}
        return labels | {member.address.removesuffix(":1"), member.facts.sovereignty_zone}, member.signature


@pytest.mark.parametrize("required", [None, True, False])
def test_signed_state_is_accepted_whichever_lane_arrives_first(required):
    for order in permutations(facts("real")):
        assert Peer(KEY, required=required).hear(order) == ({"real"}, VERIFIED)


@pytest.mark.slow
def test_an_rsa_key_signs():
    key = load_signing_key(*self_signed("east", rsa.generate_private_key(65537, 2048)))
    assert Peer(key).hear(facts("real", key)) == ({"real"}, VERIFIED)


@pytest.mark.parametrize(
    "key", [b"", KEY.certificate, self_signed("west")[1]], ids=["empty", "no key", "wrong"]
)
def test_an_unusable_key_is_not_loaded(key):
    assert load_signing_key(KEY.certificate, key) is None


@pytest.mark.parametrize(
    "forged",
    [
        pytest.param(facts("fake", None, 3), id="unsigned"),
        pytest.param(facts("fake", NEXT_KEY, 3), id="unpinned key"),
        pytest.param(facts("fake", WEST_KEY, 3), id="pinned certificate of another site"),
        pytest.param(facts("fake", KEY, 3, grid_id="other"), id="another grid"),
        pytest.param(facts("fake", KEY, 3, site="west"), id="another origin"),
        pytest.param([replace(fact, revision=3) for fact in facts("old")], id="old state as a new revision"),
    ],
)
def test_once_a_site_has_signed_other_state_neither_replaces_nor_refreshes_its_own(forged):
    peer = Peer(KEY, WEST_KEY)
    peer.hear(facts("real", revision=2))
    assert peer.hear(forged, NOW + 20) == ({"real"}, REJECTED)
    (kept,) = peer.receiver.capacities()
    assert kept.at - kept.age_s == NOW
    assert peer.hear(facts("next", revision=4)[-1:]) == ({"next"}, VERIFIED)


def test_no_altered_or_truncated_payload_verifies():
    state = facts("real")[-1]
    assert verify_state(state, [KEY.certificate], "grid")
    for index, byte in enumerate(state.payload):
        head, tail = state.payload[:index], state.payload[index + 1 :]
        for payload in (head, head + bytes([byte ^ 1]) + tail):
            assert not verify_state(replace(state, payload=payload), [KEY.certificate], "grid")


def test_a_policy_edit_applies_to_state_that_was_already_received():
    peer = Peer(KEY)
    assert peer.hear(facts("old", None)) == ({"old"}, UNSIGNED)
    assert peer.trust(KEY, required=True) == ({""}, REJECTED)
    assert peer.trust(KEY, required=False) == ({"old"}, UNSIGNED)
    assert peer.hear(facts("real", revision=2)) == ({"real"}, VERIFIED)
    assert peer.trust(NEXT_KEY) == ({""}, REJECTED)
    assert peer.trust() == ({"real"}, UNSIGNED)
    assert peer.trust(KEY, now=NOW + 20) == ({"real"}, VERIFIED)
    assert peer.receiver.capacities()[0].age_s == 20


def test_a_key_rotates_without_a_gap():
    for order in permutations(facts("real", NEXT_KEY, 2)):
        peer = Peer(KEY, NEXT_KEY)
        peer.hear(facts("real"))
        assert all(peer.hear([fact])[0] == {"real"} for fact in order)
        assert peer.trust(NEXT_KEY) == ({"real"}, VERIFIED)


@pytest.mark.parametrize(
    ("changes", "revision", "due"),
    [({}, 2, False), ({}, 9, True), ({"gateway": "new:1"}, 2, True), ({"key": NEXT_KEY}, 2, True)],
)
def test_state_is_signed_again_when_anything_that_it_covers_changes(changes, revision, due):
    publisher, info = GossipPublisher("east"), LocalSiteInfo(key=KEY)
    list(publisher.due([], info, 1, NOW))
    assert (Lane.STATE in dict(publisher.due([], replace(info, **changes), revision, NOW))) is due


@pytest.mark.parametrize(("providers", "models", "length"), [(30, 250, 250), (1100, 2, 10), (400, 250, 10)])
@pytest.mark.slow
def test_a_site_over_the_gossip_limits_leaves_out_its_largest_providers(providers, models, length):
    offered = [
        capacity("east", f"big-{n}", models=tuple(f"{n}-{m}".ljust(length, "x") for m in range(models)))
        for n in range(providers)
    ]
    offered.append(capacity("east", "small"))
    publisher, peer = GossipPublisher("east", "grid"), Peer(KEY)
    due = dict(publisher.due(offered, LocalSiteInfo(key=KEY), 1, NOW))
    assert len(due[Lane.STATE]) <= MAX_PAYLOAD
    heard, result = peer.hear(FactReceived(lane, "east", 1, each, changed=True) for lane, each in due.items())
    assert result is VERIFIED
    assert "small" in heard
    assert 0 < len(publisher.omitted) < providers
    assert {each.provider for each in offered} - heard == publisher.omitted
