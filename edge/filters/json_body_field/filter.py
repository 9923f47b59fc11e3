"""Finds the model in a JSON body and says it in a header, so that routing is by what the backend will read.

The danger is that two readers see two models. So a client's own header goes first; the field must be one
string of sane size; and a body in which its key stands twice, also spelled with escapes, is refused: JSON
does not say which one counts (RFC 8259, 4). So is a key that a lenient parser would take for the field, such
as `Model`.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Any, ClassVar, Final

import msgspec

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import Setup
from edge.filters.json_body_field.options import Options

_MAX_VALUE: Final = 256  # bytes; model names are an index key and a header here
_REMEMBERED: Final = 1024
_MAX_CACHED_KEY: Final = 64  # characters
_LARGE: Final = 8 * 1024  # bytes; below it, looking for the key twice is the cheaper way
_HUGE: Final = 64 * 1024  # bytes; above it, finding the ends of long strings is cheaper than parsing them
_LONG: Final = 1024  # bytes of a string that is left out; a key, however it is escaped, is shorter
_PER_QUOTE: Final = 4096  # bytes a quote has to stand for; with more quotes the parser is faster
_MOST_BACKSLASHES: Final = 64  # in a row
_BACKSLASH, _QUOTE = ord("\\"), ord('"')
_MEMBERS: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_STRING: Final = msgspec.json.Decoder(str).decode
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_BODILESS: Final = frozenset((b"GET", b"HEAD", b"DELETE", b"OPTIONS"))


class Finder:
    """Reads one field out of a body without building the rest of it."""

    def __init__(self, name: str, header: str) -> None:
        self.name, self.header = name, header.lower().encode()
        self._is_alias = _alias_pattern(name).match
        self._safe_keys = {name}
        self.sound: dict[str, bytes] = {}
        """Values that have been checked, as a header has them; a model is asked for again and again."""
        self._plain = json.dumps(name).encode()
        # Any of these may begin an escaped letter of the name. Encoders do not escape ASCII letters: a body
        # that has one is rare, and is looked at slowly.
        escapes = {b"\\u%03x" % (ord(letter) >> 4) for letter in name}
        self._escape = re.compile(b"|".join(map(re.escape, sorted(escapes)))).search

    def find(self, body: bytes | bytearray) -> str | None:
        """The field's value, None when it is not there. Raises ValueError: what is wrong with it, or the
        JSON."""
        body, members = _top_level(body)
        if not self._safe_keys.issuperset(members):
            self._refuse_aliases(members)
        raw = members.get(self.name)
        if raw is None:
            return None
        if len(body) <= _LARGE or self._has_room_for_duplicate(body, members):
            self._refuse_repeated(body)
        value = self._string(raw)
        if value not in self.sound:
            self._check(value)
        return value

    def _refuse_aliases(self, members: dict[str, msgspec.Raw]) -> None:
        """Raise ValueError if a backend could read another top-level key as this field."""
        for key in members:
            if key != self.name and self._is_alias(key):
                raise ValueError(f"'{self.name}' must appear once, in exactly this spelling")
            if len(self._safe_keys) < _REMEMBERED and len(key) <= _MAX_CACHED_KEY:
                self._safe_keys.add(key)

    def _has_room_for_duplicate(self, body: bytes | bytearray, members: dict[str, msgspec.Raw]) -> bool:
        """Avoid searching a large body: a duplicate makes it at least `,"model":0` longer than *members*."""
        shortest = 1 + sum(len(key.encode()) + 4 + memoryview(raw).nbytes for key, raw in members.items())
        return len(body) - shortest >= len(self._plain) + 3

    def _string(self, raw: msgspec.Raw) -> str:
        try:
            return _STRING(raw)
        except msgspec.ValidationError:
            raise ValueError(f"'{self.name}' must be a string") from None

    def _refuse_repeated(self, body: bytes | bytearray) -> None:
        """Raises ValueError when the key stands twice in the outermost object, however it is spelled."""
        is_suspect = body.count(self._plain) > 1 or (_BACKSLASH in body and self._escape(body) is not None)
        if is_suspect and _times(body, self.name) > 1:
            raise ValueError(f"'{self.name}' stands twice")

    def _check(self, value: str) -> None:
        """Raises ValueError, or adds it to `sound`."""
        if not value or len(value.encode()) > _MAX_VALUE:
            raise ValueError(f"'{self.name}' must be 1 to {_MAX_VALUE} bytes long")
        if _CONTROL.search(value):
            raise ValueError(f"'{self.name}' must not hold control characters")
        if len(self.sound) >= _REMEMBERED:
            self.sound.clear()
        self.sound[value] = value.encode()


class _Kind:
    """What the catalog and the order check ask."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True)
class JsonBodyField(_Kind):
    finders: tuple[Finder, ...]
    required: bool
    max_body_bytes: int
    traits: Traits

    @classmethod
    def build(cls, options: Options, _: Setup) -> JsonBodyField:
        finders = tuple(Finder(pair.field, pair.header) for pair in options.pairs)
        writes = frozenset({"model"} if any(f.name == "model" for f in finders) else ())
        return cls(finders, options.required, options.max_body_bytes, Traits(writes=writes))

    def on_body(self, exchange: Exchange) -> Response | None:
        request = exchange.request
        for finder in self.finders:
            request.fields.pop(finder.header, None)
        body = request.body
        if not body and request.method in _BODILESS:
            return None
        if len(body) > self.max_body_bytes:
            return refuse(exchange, 413, "request_too_large")
        for finder in self.finders:
            try:
                value = finder.find(body)
            except (ValueError, RecursionError) as error:
                return _refused(exchange, finder.name, error)
            if value is not None:
                request.fields[finder.header] = finder.sound[value]
                if finder.name == "model":
                    exchange.model = value
            elif self.required:
                return refuse(
                    exchange, 400, "model_required", f"'{finder.name}' is required.", param=finder.name
                )
        return None


def _alias_pattern(name: str) -> re.Pattern[str]:
    """Match the keys that a lenient JSON parser takes for *name*.

    Go, Java and .NET can ignore case; like them, `re` folds U+0130, U+0131, U+017F and U+212A to ASCII. C
    parsers end a key at NUL. Go's json/v2 can also ignore `-` and `_`, which is checked only for the field
    that authorization depends on: `id` beside `_id` is ordinary.
    """
    gap = "[-_]*+" if name == "model" else ""
    return re.compile(gap + gap.join(name) + gap + r"(?:\x00|\Z)", re.IGNORECASE)


def _top_level(body: bytes | bytearray) -> tuple[bytes | bytearray, dict[str, msgspec.Raw]]:
    """Parse the outermost object, skipping long strings. Return the text that was parsed and its members."""
    skeleton = without_long_strings(body) if len(body) > _HUGE else None
    if skeleton is not None:
        members = _MEMBERS(skeleton)
        if "" not in members:  # otherwise a long key may have been emptied
            return skeleton, members
    return body, _MEMBERS(body)


def _refused(exchange: Exchange, name: str, error: Exception) -> Response:
    """msgspec's own words may quote the body; ours do not."""
    if isinstance(error, msgspec.DecodeError | UnicodeError | RecursionError):
        return refuse(exchange, 400, "invalid_body", "The body is not a JSON object that can be read.")
    return refuse(exchange, 400, "invalid_body", f"{error}.", param=name)


def _times(body: bytes | bytearray, name: str) -> int:
    """How often *name* is a key of the outermost object. Raises ValueError when it is no JSON."""

    def keys(pairs: list[tuple[str, Any]]) -> list[str]:
        return [key for key, _ in pairs]

    outermost = json.loads(body, object_pairs_hook=keys)
    return outermost.count(name) if isinstance(outermost, list) else 0


def without_long_strings(body: bytes | bytearray) -> bytes | None:
    """*body* with long strings made empty; None when it holds too many quotes for that to pay.

    Only where strings begin and end is looked at: at a quote with an even number of backslashes before it.
    What is inside the long ones is for the backend to judge.
    """
    kept: list[bytes | bytearray] = []
    left = len(body) // _PER_QUOTE
    taken = at = 0
    while (opening := body.find(_QUOTE, at)) >= 0:
        at = opening + 1
        while True:
            left -= 1
            closing = body.find(_QUOTE, at)
            if closing < 0 or left < 0:
                return None
            at = closing + 1
            if body[closing - 1] != _BACKSLASH:
                break
            backslashes = _backslashes(body, closing)
            if backslashes is None:
                return None
            if backslashes % 2 == 0:
                break
        if closing - opening > _LONG:
            kept.append(body[taken : opening + 1])
            taken = closing
    kept.append(body[taken:])
    return b"".join(kept)


def _backslashes(body: bytes | bytearray, end: int) -> int | None:
    """How many stand in a row before *end*; None for more than are worth counting."""
    before = body[max(0, end - _MOST_BACKSLASHES) : end]
    count = len(before) - len(before.rstrip(b"\\"))
    return None if count == _MOST_BACKSLASHES else count
