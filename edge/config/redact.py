"""Redact secrets from a configuration for `praxis-edge -T` and `/config`.

Free-form values are hidden wherever they could hold a secret: the strings in request parameters, and the
values of headers and queries. The gateway's own settings are hidden if their name suggests a secret, as with
key hashes and key paths. Backend credentials never appear in the configuration, which holds only their paths.
"""

import re
from collections.abc import Mapping

REDACTED = "[REDACTED]"
_SECRET_KEY = re.compile(r"(^|_)(api_key|key_path|password|secret|secret_file|sha256|token|database_url)$")
_FREE_FORM = ("set_params", "default_params", "fixed_params")
_HEADER_LISTS = ("headers", "request_add", "request_set", "response_add", "response_set")
_QUERY_VALUE = re.compile(r"=[^&]*")


def redact(value: object) -> object:
    """Return a copy of *value* with secrets redacted."""
    if isinstance(value, Mapping):
        return {key: _redact_setting(str(key), inner) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return [redact(item) for item in value]
    return value


def _redact_setting(name: str, value: object) -> object:
    if isinstance(value, str):
        if name == "query":
            return _QUERY_VALUE.sub(f"={REDACTED}", value)
        return REDACTED if _SECRET_KEY.search(name) else value
    if name in _HEADER_LISTS and isinstance(value, list | tuple):
        return [_hide_strings(header, shown="name") for header in value]
    if name == "params" and isinstance(value, Mapping):
        return {model: _hide_strings(changes, shown="drop") for model, changes in value.items()}
    if name == "headers" or name in _FREE_FORM:
        return _hide_strings(value)
    return redact(value)


def _hide_strings(value: object, shown: str | None = None) -> object:
    """Return a copy of *value* with every string replaced by the redaction marker.

    If *value* is a mapping, its top-level entry *shown* is kept. Keys, numbers and booleans always stay.
    """
    if isinstance(value, Mapping):
        return {key: inner if key == shown else _hide_strings(inner) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return [_hide_strings(item) for item in value]
    return REDACTED if isinstance(value, str) else value
