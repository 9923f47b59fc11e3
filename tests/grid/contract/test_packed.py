"""Candidates and routes beyond what a document can list."""

import base64
import dataclasses
import json
import zlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grid.contract.digest import sha256, stable_id
from grid.contract.overlay import MAX_ALL_CANDIDATES, Admission, Candidate, Credential, Tier, is_identifier
from grid.contract.packed_candidates import pack_candidates
from grid.contract.packing import MAX_UNPACKED_BYTES, pack
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected, RejectReason
from grid.contract.topology import (
    MAX_BYTES,
    TOPOLOGY_V1ALPHA1,
    ProviderRoute,
    Topology,
    TopologyRejected,
    Upstream,
    fit_topology,
    parse_topology,
    write_topology,
)
from tests.kit.overlays import candidate, document, encoded

pytestmark = pytest.mark.slow


def with_packed(text, digest):
    consumer = {"gateway": "edge", "site": "edge", **({"packed_digest": digest} if digest else {})}
    return encoded(document(consumer=consumer, packed_candidates=text))


def with_lines(*lines):
    data = b"".join(encoded(line) + b"\n" for line in lines)
    return with_packed(pack(data), sha256(data))


def line(alike, **changes):
    return {"candidate": candidate(name="first", **changes), "alike": alike}


@st.composite
def candidates(draw):
    names = draw(st.lists(st.text(min_size=1, max_size=5).filter(is_identifier), min_size=1, unique=True))
    return [
        Candidate(
            *(identity := ("inference_model", name, site, "c")),
            stable_id=stable_id(*identity),
            admission=draw(st.sampled_from(Admission)),
            tier=Tier.SAME_ZONE,
            rank=rank,
            external=draw(st.sampled_from([None, True])),
            credential=draw(st.sampled_from([None, Credential("bearer_token", "n", "s", "k")])),
            score=1.5,
        )
        for name in names
        for rank, site in enumerate(draw(st.permutations(["east", "west"])))
    ]


@settings(max_examples=30)
@given(candidates())
def test_packing_keeps_everything_but_the_score(given):
    packed = pack_candidates(given)
    overlay = parse(with_packed(packed.text, packed.digest))
    assert set(overlay.candidates[1:]) == {dataclasses.replace(each, score=None) for each in given}
    assert [each.name for each in overlay.listed] == ["shared-model"]


MALFORMED = RejectReason.MALFORMED_STRUCTURE
REJECTED = {
    "no digest": (lambda: with_packed(pack(b""), None), MALFORMED),
    "only a digest": (lambda: with_packed(None, sha256(b"")), MALFORMED),
    "other content": (lambda: with_packed(pack(b"{}"), sha256(b"")), RejectReason.DIGEST_MISMATCH),
    "no base64": (lambda: with_packed("é!", sha256(b"")), MALFORMED),
    "truncated": (
        lambda: with_packed(base64.b64encode(zlib.compress(b"")[:-1]).decode(), sha256(b"")),
        MALFORMED,
    ),
    "expands too far": (lambda: with_packed(pack(bytes(MAX_UNPACKED_BYTES + 1)), sha256(b"")), MALFORMED),
    "a list for a line": (lambda: with_lines([]), MALFORMED),
    "an empty name": (lambda: with_lines(line({"": 0})), RejectReason.INVALID_IDENTIFIER),
    "a negative rank": (lambda: with_lines(line({"m": -1})), RejectReason.INVALID_RANK),
    "a wrong id": (lambda: with_lines(line({}, stable_id="x")), RejectReason.STABLE_ID_MISMATCH),
    "also listed": (lambda: with_lines(line({"shared-model": 1})), RejectReason.DUPLICATE_CANDIDATE),
    "a listed rank": (lambda: with_lines(line({"shared-model": 0}, site="w")), RejectReason.DUPLICATE_RANK),
    "one too many": (
        lambda: with_lines(line(dict.fromkeys(map(str, range(MAX_ALL_CANDIDATES - 1)), 0))),
        RejectReason.TOO_MANY_CANDIDATES,
    ),
}


@pytest.mark.parametrize("name", REJECTED)
def test_invalid_packed_candidates_reject_the_overlay(name):
    build, reason = REJECTED[name]
    with pytest.raises(OverlayRejected) as caught:
        parse(build())
    assert caught.value.reason is reason


def routing(count):
    routes = tuple(ProviderRoute(sha256(b"%d" % n), f"{n:060}", "backend") for n in range(count))
    return Topology(TOPOLOGY_V1ALPHA1, "n", "g", (Upstream("backend", "b:1", "plaintext"),), routes, "grid")


def test_a_topology_that_fits_is_not_packed():
    assert fit_topology(routing(5_000)) == (write_topology(routing(5_000)), 0, 0)


@pytest.mark.parametrize(("count", "is_cut"), [(8_000, False), (21_000, True)])
def test_a_larger_topology_is_packed_and_then_cut(count, is_cut):
    text, packed, dropped = fit_topology(routing(count))
    assert len(text) < MAX_BYTES
    assert parse_topology(text.encode()) == routing(count - dropped)
    assert len(json.loads(text)["routes"]) == count - packed - dropped
    assert bool(dropped) is is_cut


@pytest.mark.parametrize(
    "packed", ["!", pack(b"{}"), pack(b'[{"candidate_id":"i","model":"m","cluster":"x"}]')]
)
def test_invalid_packed_routes_reject_the_topology(packed):
    with pytest.raises(TopologyRejected, match=r"packed_routes|undefined cluster"):
        parse_topology(encoded({**json.loads(write_topology(routing(0))), "packed_routes": packed}))
