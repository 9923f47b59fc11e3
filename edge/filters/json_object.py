"""Read and edit the top level of a JSON object, leaving its values encoded."""

import json
from typing import Final

import msgspec

Members = dict[str, msgspec.Raw]

_DECODE: Final = msgspec.json.Decoder(Members).decode
_DECODE_ARRAY: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode


def read_members(text: bytes | bytearray | msgspec.Raw) -> Members:
    """Return an object's members; the last of duplicate keys wins. Raises ValueError or RecursionError."""
    try:
        return _DECODE(text)
    except msgspec.ValidationError:
        raise ValueError("not a JSON object") from None
    except msgspec.DecodeError:  # perhaps only lone surrogates, or control characters in a string
        found = json.loads(bytes(text), strict=False)
    if not isinstance(found, dict):
        raise ValueError("not a JSON object")
    return {key: encoded(value) for key, value in found.items()}


def read_elements(text: bytes | msgspec.Raw) -> list[msgspec.Raw]:
    """Return an array's elements. Raises ValueError or RecursionError."""
    try:
        return _DECODE_ARRAY(text)
    except msgspec.ValidationError:
        raise ValueError("not a JSON array") from None
    except msgspec.DecodeError:
        return [encoded(value) for value in json.loads(bytes(text), strict=False)]


def encoded(value: object) -> msgspec.Raw:
    return msgspec.Raw(json.dumps(value).encode())


def read_value(members: Members, name: str) -> object:
    """Decode the member *name* of a JSON object, or return None if it is absent.

    Raises ValueError if the object has another spelling of the key, such as `Model` for `model`, because a
    lenient parser at the backend could read that one instead.
    """
    folded = fold_key(name)
    if any(key != name and fold_key(key) == folded for key in members):
        raise ValueError(f"'{name}' must appear in exactly this spelling")
    return json.loads(bytes(members[name])) if name in members else None


def fold_key(key: str) -> str:
    """Normalise a JSON key by dropping case, `-`, `_` and anything after a NUL, as some parsers do."""
    return key.partition("\0")[0].replace("\u0130", "i").upper().casefold().replace("_", "").replace("-", "")
