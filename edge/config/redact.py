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


def redact(value: object) -> object:
    """Return a copy of *value* with secrets redacted."""
    if isinstance(value, Mapping):
        header = value.get("name")
        is_secret_header = isinstance(header, str) and _SECRET_HEADER.search(header) is not None
        return {
            key: REDACTED
            if _is_secret(str(key), inner) or (key == "value" and is_secret_header)
            else redact(inner)
            for key, inner in value.items()
        }
    if isinstance(value, list | tuple):
        return [redact(item) for item in value]
    return value


def _is_secret(key: str, value: object) -> bool:
    return isinstance(value, str) and (
        _SECRET_KEY.search(key) is not None or _SECRET_HEADER.fullmatch(key) is not None
    )
