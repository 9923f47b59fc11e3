"""The binary wire format of SWIM messages.

    version 1 (1) | kind (1) | digest (4) | seq (4) | sender | about | at | sections
    section   type (1) | bytes (4) | content          1: updates   2: facts
    update    bytes (1) | state (1) | incarnation (8) | instance (4) | site | address | ...
    fact      bytes (4) | lane (1) | flags (1) | revision (8) | age in ms (4) | digest (8) | origin | payload
    name      bytes (1) | UTF-8

For forward compatibility, a message of unknown kind is read for its updates and facts only. Unknown sections,
states, lanes, flags and bytes after an address are skipped. Only a new version may change the layout, so
other versions are dropped.
"""

import struct
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from grid.swim.members import MemberState, MemberUpdate
from grid.swim.messages import DecodeFailure, Fact, Lane, Message, MessageKind
from grid.swim.tuning import MAX_EXCHANGE, MAX_PAYLOAD, MAX_TEXT

VERSION: Final = 1
MAX_SITE: Final = 128
"""Maximum bytes in a site name. Names that Grid generates have at most 63."""
MAX_ADDRESS: Final = 100
"""Maximum bytes in `host:port`. With MAX_SITE, it keeps a membership update's length within one byte."""
MAX_COUNT: Final = 2**63 - 1
"""Maximum incarnation or revision. Adding one still fits the wire field."""
DIGEST_BYTES: Final = 8

_HEAD = struct.Struct(">BBII")
_SECTION = struct.Struct(">BI")
_UPDATE = struct.Struct(">BQI")
_FACT = struct.Struct(">BBQI")
_SIZE = struct.Struct(">I")
_UPDATES, _FACTS = 1, 2
_INLINE = 1
_KINDS = {int(kind): kind for kind in MessageKind}
_LANES = {int(lane): lane for lane in Lane}
_STATES = {int(state): state for state in MemberState}
SECTION_BYTES: Final = _SECTION.size
MAX_AGE_MS: Final = 2**32 - 1


class EncodeError(ValueError):
    """A value does not fit its wire field. The node's state is unchanged."""


class _DecodeError(Exception):
    """The input is not a valid SWIM message."""


def encode_name(text: str, limit: int) -> bytes:
    """Encode a length-prefixed name. Raises EncodeError if it is empty or exceeds *limit*."""
    raw = text.encode()
    if not 0 < len(raw) <= limit:
        raise EncodeError(f"a site name or address must have 1 to {limit} bytes, got {len(raw)}")
    return bytes((len(raw),)) + raw


@lru_cache(maxsize=4096)
def encode_update(update: MemberUpdate) -> bytes:
    """Encode a membership update. Raises EncodeError."""
    body = (
        _UPDATE.pack(update.state, update.incarnation, update.instance)
        + encode_name(update.site, MAX_SITE)
        + encode_name(update.address, MAX_ADDRESS)
    )
    return bytes((len(body),)) + body


def encode_fact(fact: Fact) -> bytes:
    return fact_bytes(
        fact_tail(fact.origin, fact.digest, fact.payload),
        fact.lane,
        fact.revision,
        fact.age_s,
        fact.payload is not None,
    )


def fact_tail(origin: str, digest: bytes, payload: bytes | None) -> bytes:
    """Encode the part of a gossiped value that stays the same as it ages: digest, origin site and payload."""
    return digest + encode_name(origin, MAX_SITE) + (payload or b"")


def fact_bytes(tail: bytes, lane: int, revision: int, age_s: float, inline: bool) -> bytes:
    age_ms = min(max(int(age_s * 1000), 0), MAX_AGE_MS)
    return _SIZE.pack(_FACT.size + len(tail)) + _FACT.pack(lane, inline, revision, age_ms) + tail


def head(kind: MessageKind, seq: int, digest: int, sender: bytes, about: str = "", at: str = "") -> bytes:
    """Encode a message header. *sender* is already encoded; the caller limits *about* and *at*."""
    return (
        _HEAD.pack(VERSION, kind, digest, seq)
        + sender
        + _encode_optional_name(about)
        + _encode_optional_name(at)
    )


@lru_cache(maxsize=4096)
def _encode_optional_name(name: str) -> bytes:
    raw = name.encode()
    return bytes((len(raw),)) + raw


def sections(updates: Iterable[bytes], facts: Iterable[bytes]) -> bytes:
    """Return the body of a SWIM message: a section of membership updates, and one of gossiped values.

    Both inputs are already encoded. An empty section is omitted.
    """
    parts = []
    for number, items in ((_UPDATES, b"".join(updates)), (_FACTS, b"".join(facts))):
        if items:
            parts += [_SECTION.pack(number, len(items)), items]
    return b"".join(parts)


def encode(message: Message) -> bytes:
    """Encode a complete message; nodes assemble theirs from cached parts instead. Raises EncodeError."""
    if message.kind is None:
        raise EncodeError("cannot encode a message of unknown kind")
    start = head(
        message.kind, message.seq, message.digest, encode_update(message.sender), message.about, message.at
    )
    return start + sections(map(encode_update, message.updates), map(encode_fact, message.facts))


def decode(text: bytes, limit: int = MAX_TEXT) -> Message | DecodeFailure:
    """Decode a message, or return the reason it is invalid. Never raises."""
    if len(text) > limit:
        return DecodeFailure.TOO_LARGE
    if text and text[0] != VERSION:
        return DecodeFailure.VERSION
    try:
        return _message(text)
    except _DecodeError, IndexError, struct.error, UnicodeDecodeError:
        return DecodeFailure.MALFORMED


def is_join(text: bytes) -> bool:
    """Return whether a message that this node encoded is a JOIN."""
    return text[1] == MessageKind.JOIN


def decode_exchange(text: bytes) -> Message | DecodeFailure:
    return decode(text, MAX_EXCHANGE)


def _message(text: bytes) -> Message:
    _, kind, digest, seq = _HEAD.unpack_from(text)
    at = _HEAD.size
    size = text[at]
    sender = _update(_slice(text, at + 1, size))
    if sender is None:
        raise _DecodeError
    at += 1 + size
    about, at = _optional_name(text, at, MAX_SITE)
    address, at = _optional_name(text, at, MAX_ADDRESS)
    updates: list[MemberUpdate] = []
    facts: list[Fact] = []
    while at < len(text):
        number, size = _SECTION.unpack_from(text, at)
        content = _slice(text, at + SECTION_BYTES, size)
        at += SECTION_BYTES + size
        if number == _UPDATES:
            updates += _updates(content)
        elif number == _FACTS:
            facts += _facts(content)
    return Message(_KINDS.get(kind), seq, digest, sender, about, address, tuple(updates), tuple(facts))


def _updates(content: bytes) -> Iterable[MemberUpdate]:
    at = 0
    while at < len(content):
        size = content[at]
        update = _update(_slice(content, at + 1, size))
        if update is not None:
            yield update
        at += 1 + size


@lru_cache(maxsize=8192)
def _update(raw: bytes) -> MemberUpdate | None:
    """Decode a membership update, or return None if its state is unknown to this version.

    The result is cached, because the same few thousand updates recur constantly.
    """
    state, incarnation, instance = _UPDATE.unpack_from(raw)
    site, at = _name(raw, _UPDATE.size, MAX_SITE)
    address, _ = _name(raw, at, MAX_ADDRESS)
    if incarnation > MAX_COUNT:
        raise _DecodeError
    known = _STATES.get(state)
    return None if known is None else MemberUpdate(site, address, instance, incarnation, known)


def _facts(content: bytes) -> Iterable[Fact]:
    at = 0
    while at < len(content):
        (size,) = _SIZE.unpack_from(content, at)
        fact = _fact(_slice(content, at + _SIZE.size, size))
        if fact is not None:
            yield fact
        at += _SIZE.size + size


def _fact(raw: bytes) -> Fact | None:
    lane, flags, revision, age_ms = _FACT.unpack_from(raw)
    at = _FACT.size
    digest = _slice(raw, at, DIGEST_BYTES)
    origin, at = _name(raw, at + DIGEST_BYTES, MAX_SITE)
    payload = raw[at:]
    if revision > MAX_COUNT or len(payload) > MAX_PAYLOAD:
        raise _DecodeError
    known = _LANES.get(lane)
    if known is None or flags > _INLINE:
        return None
    return Fact(known, origin, revision, age_ms / 1000, digest, payload if flags else None)


def _slice(raw: bytes, start: int, size: int) -> bytes:
    piece = raw[start : start + size]
    if len(piece) != size:
        raise _DecodeError
    return piece


def _name(raw: bytes, at: int, limit: int) -> tuple[str, int]:
    name, end = _optional_name(raw, at, limit)
    if not name:
        raise _DecodeError
    return name, end


def _optional_name(raw: bytes, at: int, limit: int) -> tuple[str, int]:
    size = raw[at]
    if not size:
        return "", at + 1
    if size > limit:
        raise _DecodeError
    return _decode_name(_slice(raw, at + 1, size)), at + 1 + size


@lru_cache(maxsize=4096)
def _decode_name(raw: bytes) -> str:
    name = raw.decode()
    if not name.isprintable():
        raise _DecodeError
    return name
