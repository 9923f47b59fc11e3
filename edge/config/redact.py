"""Redact secrets from a configuration for `praxis-edge -T` and `/config`.

Values are redacted by key name (key hashes, key paths, secret-like names) and by header name. Backend
credentials never appear in the configuration, which holds only their paths.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

REDACTED = "[REDACTED]"
_SECRET_KEY = re.compile(r"(^|_)(api_key|key_path|password|secret|secret_file|sha256|token|database_url)$")
_SECRET_HEADER = re.compile(r"authorization|cookie|token|secret|api-?key|password", re.IGNORECASE)
_SECRET_HEADER_ENDING = re.compile(r"(auth|authentication|credentials?|jwt|key)$", re.IGNORECASE)


def redact(value: object) -> object:
    """Return a copy of *value* with secrets redacted."""
    if isinstance(value, Mapping):
        return _redact_mapping(value)
    if isinstance(value, list | tuple):
        return [redact(item) for item in value]
    return value


def _redact_mapping(fields: Mapping[object, object], *, are_headers: bool = False) -> dict[object, object]:
    shown: dict[object, object] = {}
    for key, value in fields.items():
        sets_secret_header = key == "value" and _is_secret_header(fields.get("name"))
        matches_secret_header = are_headers and _is_secret_header(key)
        if _is_secret(str(key), value) or sets_secret_header or matches_secret_header:
            shown[key] = REDACTED
        elif key == "headers" and isinstance(value, Mapping):
            shown[key] = _redact_mapping(value, are_headers=True)
        else:
            shown[key] = redact(value)
    return shown


def _is_secret_header(name: object) -> bool:
    return isinstance(name, str) and bool(_SECRET_HEADER.search(name) or _SECRET_HEADER_ENDING.search(name))


def _is_secret(key: str, value: object) -> bool:
    return isinstance(value, str) and (
        _SECRET_KEY.search(key) is not None or _SECRET_HEADER.fullmatch(key) is not None
    )
