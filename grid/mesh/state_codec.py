"""Encode and decode the provider records in a site's gossiped state.

A record is a compact positional array that later versions may extend. It carries ages instead of timestamps,
and never credentials. Decoding validates names, sizes and numbers.
"""

import math
from collections.abc import Iterable
from dataclasses import replace
from itertools import accumulate
from typing import Annotated

import msgspec

from grid.contract.overlay import MAX_CONCURRENCY, MAX_WEIGHT, is_identifier
from grid.contract.spending import OTHER_MODELS, Prices
from grid.mesh.lanes import MAX_RECORD
from grid.mesh.model import FRESH_FOR_S, Drain, ProviderCapacity
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from grid.swim.tuning import MAX_PAYLOAD

# Readers of every release ignore further records.
MAX_RECORDS = 1024
# Leaves room for the signature and the lanes that it covers.
MAX_STATE = MAX_PAYLOAD - 8 * 1024
# An upper bound on a record's metrics, revision and framing.
_RECORD_OVERHEAD = 92
_MAX_NAMES = 256
_Names = Annotated[list[str], msgspec.Meta(max_length=_MAX_NAMES)]
# This character separates a provider's name from the number of a part. No resource name contains it, and it
# sorts before every character that they do contain.
_PART = "#"
_NAMES_PER_PART = 128  # the longest names fill half a record
_Place = Annotated[str, msgspec.Meta(max_length=256)]
_Measure = Annotated[float, msgspec.Meta(ge=0)] | None
_Requests = Annotated[int, msgspec.Meta(ge=0, le=MAX_CONCURRENCY)]
# Two decimals are enough for ranking and make updates less frequent.
_DIGITS = 2


_Tokens = Annotated[int, msgspec.Meta(ge=0)]


class _PriceRow(Prices, array_like=True, frozen=True):
    pass


class _Record(msgspec.Struct, array_like=True, frozen=True):
    provider: str
    cluster: str
    models: _Names
    category: BackendKind
    phase: ProviderPhase
    drain: Drain
    access: Annotated[list[tuple[str, str]], msgspec.Meta(max_length=64)]
    measured: bool
    reading: int | None
    queue: _Measure
    kv_cache: _Measure
    prefix_hit: _Measure
    p99_ms: _Measure
    cost_usd_per_1k: _Measure
    age_s: Annotated[float, msgspec.Meta(ge=0)]
    fresh_for_s: Annotated[float, msgspec.Meta(gt=0)]
    weight: Annotated[int, msgspec.Meta(ge=1, le=MAX_WEIGHT)] = 1
    tools: _Names = []
    agents: _Names = []
    region: _Place = ""
    sovereignty_zone: _Place = ""
    unused: bool = False  # fields are positional, so this slot stays
    max_concurrency: _Requests = 0
    learned_concurrency: _Requests = 0
    waiting: _Requests | None = None
    running: _Requests = 0
    has_invalid_settings: bool = False
    # A paid API's own cluster. `cluster` then has its `former_cluster`, under which edges may have a cap.
    api_cluster: str = ""
    # Each has the fields of Prices in order, since their names would fill the record.
    prices: Annotated[list[_PriceRow], msgspec.Meta(max_length=_MAX_NAMES + 1)] = []
    unused_list: tuple[()] = ()  # peers send and expect a list in this slot
    # One for each of `models`, or none at all. 0 is unknown.
    context_windows: Annotated[list[_Tokens], msgspec.Meta(max_length=_MAX_NAMES)] = []


_Records = Annotated[list[_Record], msgspec.Meta(max_length=MAX_RECORDS)]
_decoder = msgspec.msgpack.Decoder(_Records)


class InvalidProviderRecord(Exception):
    """A gossiped provider record is invalid. The provider's previous record stays in use until stale."""


def encode_capacities(capacities: Iterable[ProviderCapacity], now: float) -> bytes:
    """Encode this site's providers for gossip, sorted by name. Only the first 1,024 are included."""
    records = [_record(each, now) for each in sorted(capacities, key=lambda each: each.provider)]
    return msgspec.msgpack.encode(records[:MAX_RECORDS])


def encode_record(capacity: ProviderCapacity, now: float) -> bytes | None:
    """Encode one provider, or return None if peers would reject the record."""
    record = encode_capacities([capacity], now)
    try:
        decode_capacities(record, capacity.network, capacity.site, 0.0, now)
    except InvalidProviderRecord:
        return None
    return record if len(record) <= MAX_RECORD else None


def split_provider(capacity: ProviderCapacity) -> list[ProviderCapacity]:
    """Split a provider with too many models, tools or agents for one gossip record into parts.

    Peers of every release treat each part as a provider.
    """
    groups = (capacity.models, capacity.tools, capacity.agents)
    if sum(map(len, groups)) <= _NAMES_PER_PART or (
        max(map(len, groups)) <= _MAX_NAMES and encode_record(capacity, capacity.at) is not None
    ):
        return [capacity]
    slices = [
        {"models": (), "tools": (), "agents": (), kind: names[at : at + _NAMES_PER_PART]}
        for kind, names in zip(("models", "tools", "agents"), groups, strict=True)
        for at in range(0, len(names), _NAMES_PER_PART)
    ]
    return [
        replace(
            capacity,
            provider=f"{capacity.provider}{_PART}{number}" if number else capacity.provider,
            models=each["models"],
            tools=each["tools"],
            agents=each["agents"],
        )
        for number, each in enumerate(slices)
    ]


def is_publishable(capacity: ProviderCapacity) -> bool:
    """Return whether peers would accept a provider's gossip records.

    Only the last part is checked, because it has the longest name.
    """
    return encode_record(split_provider(capacity)[-1], capacity.at) is not None


def whole_provider(name: str) -> str:
    """Return a provider's name without the `#N` suffix that `split_provider` gives to its parts."""
    return name.partition(_PART)[0]


def oversized_providers(capacities: Iterable[ProviderCapacity], now: float) -> frozenset[str]:
    """Return the providers to leave out, largest first, so that the rest fit in one state payload."""
    sizes = []
    for each in capacities:
        # Measure without metrics, so that the selection does not change with load.
        idle = replace(each, reading=None, signals=Signals(), learned_concurrency=0, waiting=None, running=0)
        if record := encode_record(idle, now):
            size = len(record) + len((each.provider + each.site).encode()) + _RECORD_OVERHEAD
            sizes.append((size, each.provider))
    sizes.sort()
    fitting = sum(total <= MAX_STATE for total in accumulate(size for size, _ in sizes[:MAX_RECORDS]))
    return frozenset(name for _, name in sizes[fitting:])


def decode_capacities(
    data: bytes, network: str, site: str, age_s: float, now: float
) -> tuple[ProviderCapacity, ...]:
    """Decode the provider records that *site* gossiped *age_s* seconds ago.

    Raises InvalidProviderRecord if any record is invalid.
    """
    try:
        records = _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise InvalidProviderRecord(type(error).__name__) from None
    if len({record.provider for record in records}) != len(records):
        raise InvalidProviderRecord("duplicate provider name")
    return tuple(_capacity(record, network, site, age_s, now) for record in records)


def _record(capacity: ProviderCapacity, now: float) -> _Record:
    signals = capacity.signals
    known = capacity.measured and capacity.reading is not None
    offered = (OTHER_MODELS, *capacity.models)
    rows = [_PriceRow(*msgspec.structs.astuple(each)) for each in capacity.prices if each.model in offered]
    windows = dict(capacity.context_windows)
    return _Record(
        capacity.provider,
        capacity.former_cluster or capacity.cluster,
        list(capacity.models),
        capacity.category,
        capacity.phase,
        capacity.drain,
        list(capacity.access),
        capacity.measured,
        capacity.reading,
        _round(signals.queue),
        _round(signals.kv_cache),
        _round(signals.prefix_hit),
        _round(signals.p99_ms),
        signals.cost_usd_per_1k and max(0.0, signals.cost_usd_per_1k),  # a negative price scores as free
        round(max(0.0, capacity.age_s + now - capacity.at), 1) if known else 0.0,
        capacity.fresh_for_s if math.isfinite(capacity.fresh_for_s) else FRESH_FOR_S,
        capacity.weight,
        list(capacity.tools),
        list(capacity.agents),
        capacity.region,
        capacity.sovereignty_zone,
        False,  # noqa: FBT003 - the unused slot
        capacity.max_concurrency,
        capacity.learned_concurrency,
        capacity.waiting,
        capacity.running,
        capacity.has_invalid_settings,
        capacity.cluster if capacity.former_cluster else "",
        rows,
        context_windows=[windows.get(model, 0) for model in capacity.models] if windows else [],
    )


def _round(value: float | None) -> float | None:
    return None if value is None else round(value, _DIGITS)


def _capacity(record: _Record, network: str, site: str, age_s: float, now: float) -> ProviderCapacity:
    labels = [text for pair in record.access for text in pair if text]
    cluster = record.api_cluster or record.cluster
    names = (record.provider, record.cluster, cluster, *record.models, *record.tools, *record.agents, *labels)
    if not all(map(is_identifier, names)):
        raise InvalidProviderRecord("a name is empty, too long or contains control characters")
    signals = Signals(record.queue, record.kv_cache, record.prefix_hit, record.p99_ms, record.cost_usd_per_1k)
    numbers = (signals.queue, signals.kv_cache, signals.prefix_hit, signals.p99_ms, signals.cost_usd_per_1k)
    if not all(
        number is None or math.isfinite(number) for number in (*numbers, record.age_s, record.fresh_for_s)
    ):
        raise InvalidProviderRecord("a number is not finite")
    return ProviderCapacity(
        network=network,
        site=site,
        provider=record.provider,
        models=tuple(record.models),
        cluster=cluster,
        category=record.category,
        phase=record.phase,
        access=tuple(sorted(record.access)),
        drain=record.drain,
        measured=record.measured,
        reading=record.reading,
        signals=signals,
        age_s=record.age_s + max(0.0, age_s),
        at=now,
        fresh_for_s=record.fresh_for_s,
        weight=record.weight,
        tools=tuple(record.tools),
        agents=tuple(record.agents),
        region=record.region,
        sovereignty_zone=record.sovereignty_zone,
        max_concurrency=record.max_concurrency,
        learned_concurrency=record.learned_concurrency,
        waiting=record.waiting,
        running=record.running,
        has_invalid_settings=record.has_invalid_settings,
        former_cluster=record.cluster if record.api_cluster else "",
        prices=tuple(Prices(*msgspec.structs.astuple(each)) for each in record.prices),
        context_windows=tuple(
            each for each in zip(record.models, record.context_windows, strict=False) if each[1]
        ),
    )
