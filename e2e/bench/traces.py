"""Read Mooncake and Azure request traces, and scale one down to a schedule."""

import csv
import math
import random
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import chain
from typing import Annotated

import msgspec

from e2e.bench.workloads import SITES, TRACE, Request, Schedule, Server

MAX_REQUESTS = 1_000_000
_COLUMNS = ("TIMESTAMP", "ContextTokens", "GeneratedTokens")
_MAX_TOKENS = 2_000_000
_Tokens = Annotated[int, msgspec.Meta(ge=0, le=_MAX_TOKENS)]
_SAMPLE = 1500
_BLOCK, _SHRINK = 512, 64  # a block of the trace becomes 8 tokens
_CACHE_SHARE = 4000 / 182_790  # a cache of 2 million tokens against an hour of Mooncake's conversations
_ROLE_TOKENS = {"system": 2, "user": 2, "assistant": 3}  # as praxis-sim counts them
_SERVER = Server("", "", ttft_ms=20, itl_ms=400, prefill_us=1300, load_factor=1.5, block_tokens=8)


class BadTrace(Exception):
    """The text is not a usable trace."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One request of a trace.

    Attributes:
        at: Its time in seconds.
        blocks: An id for each 512 prompt tokens, if the trace has them.
    """

    at: float
    prompt_tokens: int
    output_tokens: int
    blocks: tuple[int, ...] = ()


class _Mooncake(msgspec.Struct):
    timestamp: Annotated[float, msgspec.Meta(ge=0, le=1e15)]
    input_length: _Tokens
    output_length: _Tokens
    hash_ids: Annotated[tuple[int, ...], msgspec.Meta(max_length=_MAX_TOKENS // _BLOCK)]


def read(lines: Iterable[str]) -> list[Entry]:
    """Return the requests of Mooncake JSONL or Azure CSV in order of time. Raises BadTrace."""
    filled = ((number, line) for number, line in enumerate(lines, 1) if line.strip(" \t\r\n,;"))
    first = next(filled, None)
    if first is None:
        raise BadTrace("it is empty")
    reader = _mooncake if first[1].lstrip().startswith(("{", "[")) else _azure
    entries = []
    for entry in reader(chain([first], filled)):
        entries.append(entry)
        if len(entries) > MAX_REQUESTS:
            raise BadTrace(f"it has more than {MAX_REQUESTS:,} requests; cut it with `head`")
    if len({entry.at for entry in entries}) < 2:
        raise BadTrace("it needs requests at two or more different times")
    return sorted(entries, key=lambda entry: entry.at)


def _mooncake(lines: Iterator[tuple[int, str]]) -> Iterator[Entry]:
    for number, line in lines:
        try:
            found = msgspec.json.decode(line, type=_Mooncake, strict=False)
        except (msgspec.DecodeError, RecursionError) as error:
            raise BadTrace(f"line {number}: {error}; Mooncake JSONL has one request on each line") from None
        yield Entry(found.timestamp / 1000, found.input_length, found.output_length, found.hash_ids)


def _azure(lines: Iterator[tuple[int, str]]) -> Iterator[Entry]:
    number, header = next(lines)
    delimiter = max(",;\t", key=header.count)
    names = [name.strip(' "\r\n').lower() for name in header.split(delimiter)]
    if any(names.count(name.lower()) != 1 for name in _COLUMNS):
        raise BadTrace(f"line {number}: expected Mooncake JSONL, or Azure's CSV header {','.join(_COLUMNS)}")
    places = [names.index(name.lower()) for name in _COLUMNS]
    for number, line in lines:
        try:
            row = next(csv.reader([line], delimiter=delimiter, skipinitialspace=True))
            if len(row) != len(names):
                raise ValueError(f"it has {len(row)} fields, and the header has {len(names)}")
            when, prompt, output = (row[place].strip() for place in places)
            yield Entry(_seconds(when), _count(prompt), _count(output))
        except (ValueError, csv.Error) as error:
            raise BadTrace(f"line {number}: {error}") from None


def _seconds(text: str) -> float:
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError(f"{text[:40]!r} is not a time such as 2023-11-16 18:15:46.68") from None
    return when.replace(tzinfo=when.tzinfo or UTC).timestamp()


def _count(text: str) -> int:
    text = text.removesuffix(".0")  # as pandas writes whole numbers
    if not (text.isdecimal() and len(text) < 10 and int(text) <= _MAX_TOKENS):
        raise ValueError(f"{text[:40]!r} is not a token count from 0 to {_MAX_TOKENS}")
    return int(text)


def replay(entries: Sequence[Entry], seed: int) -> Schedule:
    """Build a benchmark schedule from a seeded sample of up to 1,500 requests of a trace.

    The times are scaled to the workload's duration, and the tokens are scaled down. The sample takes whole
    conversations, except that the last may be cut, because a time window would cut many short. The servers'
    caches shrink with the sample, which keeps the hit rates of the whole trace.
    """
    chance = random.Random(seed)  # noqa: S311 - no secret
    sample = _sample(entries, chance)
    speed = (entries[-1].at - entries[0].at) / TRACE.seconds
    ids: dict[object, int] = {}
    requests = []
    for number, entry in enumerate(sample):
        unique = ((number, place) for place in range(max(1, math.ceil(entry.prompt_tokens / _BLOCK))))
        blocks = [ids.setdefault(block, len(ids)) for block in entry.blocks or unique]
        messages = tuple(_message(place, block) for place, block in enumerate(blocks))
        at, tokens = (entry.at - entries[0].at) / speed, max(1, round(entry.output_tokens / _SHRINK))
        requests.append(Request(at, chance.randrange(len(TRACE.edges)), messages, tokens))
    places = [*((site, site) for site in SITES), ("home-2", "home")]
    cache = max(round(len(ids) * _CACHE_SHARE), *(len(request.messages) for request in requests))
    slots = math.ceil(sum(map(_slowest_s, requests)) / TRACE.seconds / len(places) / TRACE.phases[0][1])
    servers = tuple(replace(_SERVER, name=n, site=s, running=slots, kv_blocks=cache) for n, s in places)
    scaling = (
        f"{len(sample)} of {len(entries)} requests, {speed:.3g} times as fast, 1/{_SHRINK} of the tokens; "
        f"each server has {slots} slots and caches {cache} of {len(ids)} distinct blocks"
    )
    return Schedule(servers, tuple(requests), scaling)


def _sample(entries: Sequence[Entry], chance: random.Random) -> list[Entry]:
    conversations: dict[object, list[Entry]] = defaultdict(list)
    for number, entry in enumerate(entries):
        conversations[entry.blocks[:2] or number].append(entry)
    shuffled = chance.sample(list(conversations.values()), len(conversations))
    return sorted([*chain.from_iterable(shuffled)][:_SAMPLE], key=lambda entry: entry.at)


def _message(place: int, block: int) -> tuple[str, str]:
    """Return the role and text of a chat message that fills exactly one block of the simulator's cache."""
    role = "system" if place == 0 else "user" if place % 2 else "assistant"
    return role, f"{block:08x}" + "xxxx" * (_SERVER.block_tokens - _ROLE_TOKENS[role] - 2)


def _slowest_s(request: Request) -> float:
    """Return the seconds that a simulated server needs for *request* at full load, with nothing cached."""
    prefill_ms = len(request.messages) * _SERVER.block_tokens * _SERVER.prefill_us / 1000
    idle_ms = _SERVER.ttft_ms + prefill_ms + (request.max_tokens - 1) * _SERVER.itl_ms
    return idle_ms * _SERVER.load_factor / 1000
