"""Tell apart the people behind one API key, such as the users of a chat application.

`KEYFILE.users` has a line `SHA256 HEADER` for each key whose client names the person in a request header. It
is a file of its own, because a key file may hold only the fields that every release knows.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from edge.filters.api_key_auth.key_file import file_beside, read_lines
from edge.filters.secret_reader import SecretReader

HEADER_NAME: Final = re.compile(r"[A-Za-z0-9-]{1,64}")
_LINE: Final = re.compile(rf"([0-9a-f]{{64}}) ({HEADER_NAME.pattern})")
_PERSON: Final = re.compile(rb"[a-z0-9._@+'=#%&~-]{1,128}")
_MAX_TENANT: Final = 192


def users_file(keys_file: Path | str) -> Path:
    return file_beside(keys_file, "users")


def read_user_headers(keys_file: Path | str, reader: SecretReader) -> dict[str, str]:
    """Return the header that names the person, by the SHA-256 of each such key. Raises FilterConfigError."""
    lines = read_lines(users_file(keys_file), _LINE, reader, "must be a key's SHA-256 and a header's name")
    return {found[1]: found[2] for found in lines}


def render_user_headers(headers: Mapping[str, str]) -> bytes:
    return "".join(f"{digest} {header}\n" for digest, header in sorted(headers.items())).encode()


def person_tenant(key_tenant: str, sent: bytes) -> str | None:
    """Return the tenant `KEY_TENANT/ADDRESS` for the header value *sent*, or None if that is invalid."""
    address = sent.lower()
    if not _PERSON.fullmatch(address) or len(key_tenant) + len(address) >= _MAX_TENANT:
        return None
    return f"{key_tenant}/{address.decode()}"
