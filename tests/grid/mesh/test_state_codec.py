"""Provider records round-trip with their age, and invalid ones are rejected."""

import dataclasses
import math
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.contract.overlay import Credential
from grid.mesh.model import Drain, ProviderCapacity
from grid.mesh.state_codec import MAX_RECORDS, InvalidProviderRecord, decode_capacities, encode_capacities
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from tests.grid.kit.observed_states import NOW, capacity

NAMES = st.text(st.characters(exclude_categories=["Cs", "Cc"]), min_size=1, max_size=12)
SHARES = st.none() | st.integers(0, 100).map(lambda percent: percent / 100)
CAPACITIES = st.builds(
    capacity,
    provider=NAMES,
    cluster=NAMES,
    models=st.lists(NAMES, max_size=3).map(tuple),
    category=st.sampled_from(BackendKind),
    phase=st.sampled_from(ProviderPhase),
    drain=st.sampled_from(Drain),
    access=st.dictionaries(NAMES, NAMES, max_size=2).map(lambda labels: tuple(sorted(labels.items()))),
    measured=st.just(True),
    reading=st.integers(1, 2**40),
    signals=st.builds(Signals, SHARES, SHARES, SHARES, SHARES, SHARES),
)


def heard(*told: ProviderCapacity, age_s: float = 0.0) -> tuple[ProviderCapacity, ...]:
    return decode_capacities(encode_capacities(told, NOW), "production", "provider-east", age_s, NOW)


@pytest.mark.slow
@given(st.lists(CAPACITIES, max_size=4, unique_by=lambda each: each.provider))
def test_capacities_round_trip(told: list[ProviderCapacity]) -> None:
    assert heard(*told) == tuple(sorted(told, key=lambda each: each.provider))


def test_age_includes_transit_time_and_scrape_age() -> None:
    (found,) = heard(capacity(at=NOW - 4, age_s=1.0), age_s=2.5)
    assert (found.age_s, found.at) == (7.5, NOW)


def test_an_unmeasured_provider_has_the_age_of_the_message() -> None:
    quiet = capacity(measured=False, reading=None, at=0.0, fresh_for_s=math.inf)
    (found,) = heard(quiet, age_s=3.0)
    assert (found.age_s, found.fresh_for_s) == (3.0, 30.0)


def test_credentials_are_never_gossiped() -> None:
    secret = capacity(credential=Credential("bearer_token", "ns", "s3cret-name", "key"))
    assert b"s3cret-name" not in encode_capacities([secret], NOW)
    assert heard(secret)[0].credential is None


def test_encoding_is_deterministic_and_ignores_metric_noise() -> None:
    one, other = capacity(provider="a"), capacity(provider="b")
    assert encode_capacities([one, other], NOW) == encode_capacities([other, one], NOW)
    wiggled = dataclasses.replace(one, signals=Signals(queue=0.1001, kv_cache=0.0999))
    assert encode_capacities([wiggled], NOW) == encode_capacities([one], NOW)


def test_the_encoder_respects_the_decoder_limits() -> None:
    many = [capacity(provider=f"p{number:05}") for number in range(MAX_RECORDS + 5)]
    assert len(heard(*many)) == MAX_RECORDS


def record(**changes: Any) -> list[Any]:
    """Build a record's value list, with overrides by index."""
    fields = msgspec.msgpack.decode(encode_capacities([capacity()], NOW))[0]
    for place, value in changes.items():
        fields[int(place[1:])] = value
    return [fields]


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"", id="nothing"),
        pytest.param(b"\xc1", id="no message"),
        pytest.param(msgspec.msgpack.encode({}), id="no list"),
        pytest.param(msgspec.msgpack.encode(record() * 2), id="a provider twice"),
        pytest.param(msgspec.msgpack.encode(record(_0="")), id="a provider without a name"),
        pytest.param(msgspec.msgpack.encode(record(_1="a\n")), id="a control character"),
        pytest.param(msgspec.msgpack.encode(record(_2=["m" * 300])), id="a long model"),
        pytest.param(msgspec.msgpack.encode(record(_2=["m"] * 300)), id="too many models"),
        pytest.param(msgspec.msgpack.encode(record(_4="Happy")), id="an unknown phase"),
        pytest.param(msgspec.msgpack.encode(record(_6=[["team", "a\x00"]])), id="a bad label"),
        pytest.param(msgspec.msgpack.encode(record(_9=-1.0)), id="a negative queue"),
        pytest.param(msgspec.msgpack.encode(record(_9=math.nan)), id="a queue that is no number"),
        pytest.param(msgspec.msgpack.encode(record(_14=math.inf)), id="an endless age"),
        pytest.param(msgspec.msgpack.encode(record(_15=0.0)), id="no freshness at all"),
        pytest.param(msgspec.msgpack.encode([[]] * (MAX_RECORDS + 1)), id="too many records"),
    ],
)
def test_an_invalid_record_is_rejected(data: bytes) -> None:
    with pytest.raises(InvalidProviderRecord):
        decode_capacities(data, "production", "provider-east", 0.0, NOW)


def test_extra_fields_from_a_later_version_are_accepted() -> None:
    longer = record()
    longer[0].append("more")
    assert decode_capacities(
        msgspec.msgpack.encode(longer), "production", "provider-east", 0.0, NOW
    ) == heard(capacity())


@given(st.binary(max_size=64))
def test_any_bytes_are_capacities_or_refused(data: bytes) -> None:
    try:
        decode_capacities(data, "production", "provider-east", 0.0, NOW)
    except InvalidProviderRecord:
        return
