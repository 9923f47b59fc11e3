"""Parse and render the JSON file of hashed API keys, and read the list of revoked keys beside it.

That list is a file of its own, so that it outlasts a key file that is copied or restored over this one.
"""

import json
import os
import re
from collections.abc import Iterable
from pathlib import Path

from pydantic import ValidationError

from edge.filters.api_key_auth.options import ApiKey, KeyFile
from edge.filters.secret_reader import FilterConfigError, SecretReader
from grid.contract.text import text_of

_REVOKED_LINE = re.compile(r"[0-9a-f]{64}")
_MAX_LINES_BYTES = 64 * 1024 * 1024  # a million revoked keys
_MAX_LINKS = 40  # as many as Linux follows


def parse_keys(content: bytes, file: str) -> list[ApiKey]:
    """Parse the JSON *content* of an API key file into its entries.

    Raises FilterConfigError, which names *file* but never quotes the content.
    """
    try:
        return KeyFile.model_validate(json.loads(content)).keys
    except ValidationError as error:
        # An unknown field name at the top level may be an API key that was pasted there, so the error does
        # not quote it.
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
    except ValueError, RecursionError:
        raise FilterConfigError(f"{file} is not JSON", "file") from None


def render_keys(keys: Iterable[ApiKey]) -> bytes:
    """Render a key file with one key on each line."""
    entries = [{"tenant": key.tenant} | key.model_dump(exclude_none=True) for key in keys]
    lines = ",".join(f"\n  {json.dumps(entry)}" for entry in entries)
    return f'{{"keys": [{lines}\n]}}\n'.encode()


def revocations_file(keys_file: Path | str) -> Path:
    """Return the path of the list of revoked keys, which has the SHA-256 of one on each line."""
    return file_beside(keys_file, "revoked")


def file_beside(keys_file: Path | str, suffix: str) -> Path:
    """Return the path of the file `KEYFILE.SUFFIX`, which is beside the real key file.

    Links to directories stay in the path, because the kubelet moves a mounted Secret at each update.
    """
    file = Path(keys_file)
    for _ in range(_MAX_LINKS):
        try:
            file = file.parent / file.readlink()
        except OSError:  # not a link
            break
    return Path(f"{file}.{suffix}")


def read_revoked(keys_file: Path | str, reader: SecretReader) -> set[str]:
    """Return the SHA-256 hashes in the list of revoked API keys that is kept beside *keys_file*.

    The set is empty if there is no such list. Raises FilterConfigError if the list is unreadable or invalid.
    """
    lines = read_lines(revocations_file(keys_file), _REVOKED_LINE, reader, "must be a key's SHA-256")
    return {found[0] for found in lines}


def read_lines(file: Path, line: re.Pattern[str], reader: SecretReader, advice: str) -> list[re.Match[str]]:
    """Match each non-blank line of *file* against the pattern *line*. A missing file counts as empty.

    Raises FilterConfigError, which has the number of an invalid line and then *advice*, but never its text.
    """
    if not os.path.lexists(file):
        return []
    records = []
    text = text_of(reader.read(str(file), "file", limit=_MAX_LINES_BYTES), "replace")
    for number, each in enumerate(text.splitlines(), 1):
        found = line.fullmatch(" ".join(each.split()))
        if found:
            records.append(found)
        elif each.strip():
            raise FilterConfigError(f"{file} is invalid: line {number} {advice}", "file")
    return records
