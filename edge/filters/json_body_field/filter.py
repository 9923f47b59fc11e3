"""Copy a top-level JSON or form field, usually the model, to a header for routing.

The gateway and the backend must read the same value. So the client's own header is removed, and the field
must be one string of bounded size. Duplicate keys are rejected, escaped or not, because JSON does not say
which wins (RFC 8259, 4). So is a key that a lenient parser would take for the field, such as `Model`.
"""

import json
import re
import zlib
from dataclasses import dataclass
from typing import Any, ClassVar, Final

import msgspec

from edge.chain import Exchange, Request, Response, Traits, refuse
from edge.config.paths import normalise
from edge.filters.context import FilterContext
from edge.filters.json_body_field.options import Options
from edge.filters.json_body_field.other_models import (
    FORM_FIELDS,
    chooses_model,
    has_model_tool,
    lists_tools,
    without_other_models,
)
from edge.filters.json_size import check_member_count, without_long_strings
from edge.filters.model_field import replace_model
from edge.filters.multipart import find_field, is_multipart
from edge.routing.sessions.response_ids import match_path
from edge.wire.faults import too_large

_MAX_VALUE: Final = 256  # bytes; model names are an index key and a header here
_CACHE_SIZE: Final = 1024
_MAX_CACHED_KEY: Final = 64  # characters
_LARGE: Final = 256  # bytes; below this, searching for a duplicate key is cheaper
_HUGE: Final = 64 * 1024  # bytes; above it, finding the ends of long strings is cheaper than parsing them
_MAX_FIELDS: Final = 4096  # at the top level, where each one is checked
_BACKSLASH: Final = ord("\\")
_MEMBERS: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_STRING: Final = msgspec.json.Decoder(str).decode
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_JSON: Final = b"application/json"
_BOM: Final = b"\xef\xbb\xbf"
_SURROGATE: Final = re.compile(rb"\\u[dD][89a-fA-F]")
_BODILESS: Final = frozenset((b"GET", b"HEAD", b"DELETE", b"OPTIONS"))


class JsonFieldReader:
    """Extract one field from a JSON body without decoding the rest.

    guards_model: True to look for fields and tools that would run another model, such as `fallbacks`.
    found_other_models: True if the last body that was read had such a field or tool.
    """

    def __init__(self, name: str, header: str, *, guards_model: bool = False) -> None:
        self.guards_model = guards_model
        self.found_other_models = False
        self.name, self.header = name, header.lower().encode()
        self._is_alias = _alias_pattern(name).match
        self._safe_keys = {name}
        self.validated: dict[str, bytes] = {}
        """Cache of validated values and their header encoding."""
        self._plain = json.dumps(name).encode()
        # These prefixes can start an escaped letter of the name. Encoders rarely escape ASCII letters, so
        # such bodies take the slow path.
        escapes = {b"\\u%03x" % (ord(letter) >> 4) for letter in name}
        self._escape = re.compile(b"|".join(map(re.escape, sorted(escapes)))).search

    def find(self, body: bytes | bytearray) -> str | None:
        """Return the field's value, or None if absent. Raises ValueError for a bad field or bad JSON."""
        try:
            body, members = _top_level(body)
        except msgspec.DecodeError:
            body, members = self._parse_with_lone_surrogates(body)
        self.found_other_models = False
        if not self._safe_keys.issuperset(members):
            self._refuse_aliases(members)
        raw = members.get(self.name)
        if raw is None:
            return None
        if len(body) <= _LARGE or self._has_room_for_duplicate(body, members):
            self._refuse_repeated(body)
        value = self._string(raw)
        if value not in self.validated:
            self._check(value)
        return value

    def find_in_form(self, content_type: bytes, body: bytes | bytearray) -> str | None:
        """Return the field's value from a multipart form, or None if absent. Raises ValueError."""
        self.found_other_models = False
        if self.guards_model:
            for other in FORM_FIELDS:
                if find_field(content_type, body, other) is not None:
                    raise ValueError(f"only '{self.name}' may choose the model: remove '{other}'")
        position = find_field(content_type, body, self.name)
        if position is None:
            return None
        value = body[position].decode()
        self._check(value)
        return value

    def _parse_with_lone_surrogates(
        self, body: bytes | bytearray
    ) -> tuple[bytes | bytearray, dict[str, msgspec.Raw]]:
        """Parse a JSON body that may contain lone surrogate escapes, by masking them as U+FFxx in a copy.

        Returns the masked copy and its top-level members. JavaScript writes a lone surrogate when it cuts a
        prompt inside an emoji. That is valid JSON (RFC 8259, 8.2), but msgspec rejects it. Parsers disagree
        on them, so one in a top-level key or in the wanted field raises ValueError.
        """
        masked, members = _top_level(b"\\uff".join(_SURROGATE.split(body)))
        raw = members.get(self.name)
        if not "".join(members).isascii() or (raw is not None and b"\\uff" in memoryview(raw).tobytes()):
            raise ValueError(f"'{self.name}' and top-level keys must not contain surrogate escapes")
        return masked, members

    def _refuse_aliases(self, members: dict[str, msgspec.Raw]) -> None:
        """Raise ValueError for a top-level key that a lenient parser could take for the wanted field.

        An example is `Model` for `model`. A body with too many top-level keys is rejected too. With
        `guards_model`, this also sets `found_other_models` if a field or tool would run another model.
        """
        if len(members) > _MAX_FIELDS:
            raise ValueError(f"The body has more than {_MAX_FIELDS:,} top-level members")
        for key, value in members.items():
            if key in self._safe_keys:
                continue
            if key != self.name and self._is_alias(key):
                raise ValueError(f"'{self.name}' must appear once, in exactly this spelling")
            if self.guards_model and chooses_model(key):
                self.found_other_models = True
            elif self.guards_model and lists_tools(key):
                self.found_other_models |= has_model_tool(value)
            elif len(self._safe_keys) < _CACHE_SIZE and len(key) <= _MAX_CACHED_KEY:
                self._safe_keys.add(key)

    def _has_room_for_duplicate(self, body: bytes | bytearray, members: dict[str, msgspec.Raw]) -> bool:
        """Return whether *body* is long enough to hold a second copy of the field beside *members*.

        This avoids searching a large body: a duplicate makes it at least `,"model":0` longer than its
        members.
        """
        shortest = 1
        for key, raw in members.items():
            shortest += len(key.encode()) + 4 + len(raw)
        return len(body) - shortest >= len(self._plain) + 3

    def _string(self, raw: msgspec.Raw) -> str:
        try:
            return _STRING(raw)
        except msgspec.ValidationError:
            raise ValueError(f"'{self.name}' must be a string") from None

    def _refuse_repeated(self, body: bytes | bytearray) -> None:
        """Raise ValueError if the key appears twice at the top level, escaped or not."""
        is_suspect = body.count(self._plain) > 1 or (_BACKSLASH in body and self._escape(body) is not None)
        if is_suspect and _count_key(body, self.name) > 1:
            raise ValueError(f"'{self.name}' appears twice")

    def _check(self, value: str) -> None:
        """Raise ValueError if the field's *value* is empty, too long or has control characters.

        A valid value is added to the `validated` cache.
        """
        if not value or len(value.encode()) > _MAX_VALUE:
            raise ValueError(f"'{self.name}' must be 1 to {_MAX_VALUE} bytes long")
        if _CONTROL.search(value):
            raise ValueError(f"'{self.name}' must not contain control characters")
        if len(self.validated) >= _CACHE_SIZE:
            self.validated.clear()
        self.validated[value] = value.encode()


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True)
class JsonBodyField(_FilterMetadata):
    readers: tuple[JsonFieldReader, ...]
    required: bool
    max_body_bytes: int
    traits: Traits
    default_models: dict[bytes, str]

    @classmethod
    def build(cls, options: Options, _: FilterContext) -> JsonBodyField:
        guards = not options.allow_other_models
        readers = tuple(
            JsonFieldReader(pair.field, pair.header, guards_model=guards and pair.field == "model")
            for pair in options.pairs
        )
        writes = frozenset({"model"} if any(f.name == "model" for f in readers) else ())
        return cls(
            readers,
            options.required,
            options.max_body_bytes,
            Traits(writes=writes, heeds=frozenset({"MCP message"})),
            {path.encode(): model for path, model in options.default_models.items()},
        )

    def sent_headers(self, _: Exchange) -> list[bytes]:
        """Return the names of the request headers that this filter sets, so that paid APIs get them too.

        The model's header is left out, because it is only for routing.
        """
        return [reader.header for reader in self.readers if reader.name != "model"]

    def on_body(self, exchange: Exchange) -> Response | None:
        request = exchange.request
        for reader in self.readers:
            request.fields.pop(reader.header, None)
        body = request.body
        if len(body) <= 2 and _needs_no_body(request):
            request.body = b""
            return None
        if len(body) > self.max_body_bytes:
            return exchange.refuse(too_large(self.max_body_bytes))
        if exchange.mcp is not None:
            return None
        if b"content-encoding" in request.fields:
            refusal = _decompress(exchange, min(self.max_body_bytes, exchange.body_limit))
            if refusal is not None:
                return refusal
            body = request.body
        # Some Windows tools start a UTF-8 file with a byte order mark, which the JSON parser would reject.
        if body and body[0] == 0xEF:
            body = request.body = body.removeprefix(_BOM)
        content_type = request.fields.get(b"content-type", _JSON)
        is_form = content_type != _JSON and is_multipart(content_type)
        for reader in self.readers:
            try:
                value = reader.find_in_form(content_type, body) if is_form else self._find(reader, request)
            except (ValueError, RecursionError) as error:
                return _error_response(exchange, reader.name, error)
            if value is not None:
                request.fields[reader.header] = reader.validated[value]
                if reader.name == "model":
                    exchange.model = value
            elif self.required:
                return refuse(
                    exchange, 400, "model_required", f"'{reader.name}' is required.", param=reader.name
                )
        return None

    def _find(self, reader: JsonFieldReader, request: Request) -> str | None:
        """Return the field's value from a JSON body, or None if it is absent.

        This may rewrite the body: it adds the path's default model, and drops the fields that would choose
        another model.
        """
        value = reader.find(request.body)
        if value is None and reader.name == "model" and request.path in self.default_models:
            replace_model(request, self.default_models[request.path])
            value = reader.find(request.body)
        if reader.found_other_models:
            request.body = without_other_models(request.body)
        return value


def _needs_no_body(request: Request) -> bool:
    """Return whether a request has no real body: a bodiless GET or similar, or a Responses cancel."""
    if request.method in _BODILESS:
        return not request.body
    path = match_path(request.path) if normalise(request.path) == request.path else None
    return path is not None and path["action"] == b"/cancel" and request.body in (b"", b"{}")


def _decompress(exchange: Exchange, limit: int) -> Response | None:
    """Decompress a gzip request body in place, so that the backend reads exactly what was checked.

    `Content-Encoding` is removed in any case, but a body with another encoding is left as it is. Returns an
    error response if the content exceeds *limit* bytes or the gzip stream is invalid.
    """
    request = exchange.request
    coding = request.fields.pop(b"content-encoding").lower()
    if coding not in (b"gzip", b"x-gzip"):
        return None  # valid only if it is not really encoded, as with `identity`
    decoder = zlib.decompressobj(zlib.MAX_WBITS | 16)
    try:
        body = decoder.decompress(request.body, limit + 1)
    except zlib.error:
        body = b""
    if len(body) > limit:
        return exchange.refuse(too_large(limit))
    if not decoder.eof or decoder.unused_data:
        return refuse(exchange, 400, "invalid_body", "The body is not a single valid gzip stream.")
    request.body = body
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
    """Parse the top level of a JSON object, and return the text that was parsed and the members.

    In a body of more than 64 KiB, long strings may be emptied first for speed, so the returned text can
    differ from *body*.
    """
    if len(body) <= _HUGE:
        return body, _MEMBERS(body)
    skeleton = without_long_strings(body)
    check_member_count(skeleton or body)
    if skeleton is not None:
        members = _MEMBERS(skeleton)
        if "" not in members:  # otherwise a long key may have been emptied
            return skeleton, members
    return body, _MEMBERS(body)


def _error_response(exchange: Exchange, name: str, error: Exception) -> Response:
    """Build the 400 response for a body in which the field *name* could not be read.

    A parser's error gets a fixed message, because its own text may quote the body.
    """
    if isinstance(error, msgspec.DecodeError | UnicodeError | RecursionError):
        return refuse(exchange, 400, "invalid_body", "The body is not a valid JSON object.")
    return refuse(exchange, 400, "invalid_body", f"{error}.", param=name)


def _count_key(body: bytes | bytearray, name: str) -> int:
    """Count the top-level keys equal to *name*. Raises ValueError for invalid JSON."""

    def keys(pairs: list[tuple[str, Any]]) -> list[str]:
        return [key for key, _ in pairs]

    outermost = json.loads(body.decode(errors="replace"), object_pairs_hook=keys)
    return outermost.count(name) if isinstance(outermost, list) else 0
