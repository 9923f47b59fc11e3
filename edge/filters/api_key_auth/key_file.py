"""Parse and render the JSON file of hashed API keys."""

from __future__ import annotations

import json
from collections.abc import Iterable

from pydantic import ValidationError

from edge.filters.api_key_auth.options import ApiKey, KeyFile
from edge.filters.context import FilterConfigError


def parse_keys(content: bytes, file: str) -> list[ApiKey]:
    """Return the keys in *content*. Raises FilterConfigError, which names *file* and quotes nothing."""
    try:
        return KeyFile.model_validate(json.loads(content)).keys
    except ValidationError as error:
        # An unknown name at the top level may be a key.
        paths = (e["loc"] if e["loc"][:1] == ("keys",) else () for e in error.errors(include_input=False)[:8])
        places = ", ".join(dict.fromkeys(".".join(map(str, path)) or "the top level" for path in paths))
        shape = '{"keys": [{"sha256": "HASH", "tenant": "NAME"}]}'
        raise FilterConfigError(
            f"{file} is invalid: see {places}; it must look like {shape}", "file"
        ) from None
    except json.JSONDecodeError as error:
        raise FilterConfigError(
            f"{file} is not JSON: see line {error.lineno}, column {error.colno}", "file"
        ) from None
    except (ValueError, RecursionError):
        raise FilterConfigError(f"{file} is not JSON", "file") from None


def render_keys(keys: Iterable[ApiKey]) -> bytes:
    """Render a key file with one key on each line."""
    entries = [{"tenant": key.tenant} | key.model_dump(exclude_none=True) for key in keys]
    lines = ",".join(f"\n  {json.dumps(entry)}" for entry in entries)
    return f'{{"keys": [{lines}\n]}}\n'.encode()
