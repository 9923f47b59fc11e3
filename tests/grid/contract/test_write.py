"""Overlay serialisation is deterministic and round-trips."""

import dataclasses
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.contract.canonical import canonical
from grid.contract.digest import stable_id
from grid.contract.overlay import MAX_CONCURRENCY, Admission, Candidate, Credential, Format, Overlay, Tier
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.contract.write import digest_of, routed_text, write
from tests.kit.overlays import GENERATED_AT_S, candidate, current

NAMES = st.text(st.characters(exclude_categories=["Cs", "Cc"]), min_size=1, max_size=12)
CREDENTIALS = st.none() | st.builds(Credential, NAMES, NAMES, NAMES, NAMES)


def made(*candidates: Candidate) -> Overlay:
    return Overlay(
        format=Format.V1ALPHA2,
        network="production",
        gateway="edge",
        site="edge-us-east",
        digest=digest_of("grid-1", "production", "edge", "edge-us-east", map(routed_text, candidates)),
        candidates=candidates,
        grid_id="grid-1",
        revision=7,
        generated_at=GENERATED_AT_S,
        valid_until=GENERATED_AT_S + 30.5,
    )


def one(site: str = "east", **changes: object) -> Candidate:
    identity = ("inference_model", "m", site, f"gateway-{site}")
    found = Candidate(*identity, stable_id=stable_id(*identity), tier=Tier.SAME_REGION, score=9.1234)
    return dataclasses.replace(found, **changes)  # type: ignore[arg-type]


@st.composite
def overlays(draw: st.DrawFn) -> Overlay:
    identities = draw(st.lists(st.tuples(NAMES, NAMES, NAMES, NAMES), max_size=6, unique=True))
    return made(
        *(
            Candidate(
                *identity,
                stable_id=stable_id(*identity),
                admission=draw(st.sampled_from(Admission)),
                tier=draw(st.sampled_from(Tier)),
                rank=rank,
                fresh=draw(st.booleans()),
                score=round(draw(st.floats(0, 13)), 4),
                credential=draw(CREDENTIALS),
                load_percent=draw(st.integers(1, 100)),
                max_concurrency=draw(st.integers(0, MAX_CONCURRENCY)),
                learned_concurrency=draw(st.integers(0, MAX_CONCURRENCY)),
                overflow=draw(st.booleans()),
            )
            for rank, identity in enumerate(identities)
        )
    )


@pytest.mark.slow
@given(overlays())
def test_an_overlay_round_trips(overlay: Overlay) -> None:
    assert parse(write(overlay)) == overlay


@pytest.mark.parametrize("field", ["load_percent", "max_concurrency", "learned_concurrency", "overflow"])
def test_a_load_field_is_in_the_digest_and_omitted_by_default(field: str) -> None:
    plain, loaded = made(one()), made(one(**{field: True if field == "overflow" else 10}))
    assert field.encode() not in write(plain)
    assert parse(write(loaded)).digest != plain.digest


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *(("load_percent", value) for value in (0, 101, 1.5, True, "5")),
        *(
            (field, value)
            for field in ("max_concurrency", "learned_concurrency")
            for value in (0, -1, MAX_CONCURRENCY + 1, 1.5, True, "5")
        ),
        *(("overflow", value) for value in (1, "true", None)),
    ],
)
def test_a_bad_load_field_is_rejected(field: str, value: object) -> None:
    with pytest.raises(OverlayRejected, match=field):
        parse(current([{**candidate(), field: value}]))


def test_a_document_is_one_candidate_a_line() -> None:
    credential = Credential("bearer_token", "grid-system", "cred", "token")
    text = write(made(one(credential=credential), one("west", rank=1, score=None))).decode()
    assert text.count("\n    {") == 2
    assert '"secretRef":{"key":"token","name":"cred","namespace":"grid-system"}' in text
    assert json.loads(text)["valid_until"] == "2026-07-25T12:00:30.500Z"


@pytest.mark.slow
@given(overlays())
def test_a_routed_text_is_canonical(overlay: Overlay) -> None:
    for each in overlay.candidates:
        text = routed_text(each)
        assert canonical(json.loads(text)) == text.encode()


def test_an_empty_overlay_is_written_as_such() -> None:
    assert json.loads(write(made()))["candidates"] == []


@pytest.mark.parametrize("missing", ["revision", "generated_at", "valid_until"])
def test_an_overlay_without_its_revision_or_times_is_not_written(missing: str) -> None:
    with pytest.raises(ValueError, match="requires revision"):
        write(dataclasses.replace(made(), **{missing: None}))  # type: ignore[arg-type]


def test_a_candidate_without_a_tier_is_written_without_one() -> None:
    assert "selection_tier" not in json.loads(write(made(one(tier=None))))["candidates"][0]
