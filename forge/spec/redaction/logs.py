"""Mask secrets in logs and events: known values in their usual encodings, and credential patterns."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import quote

from forge.spec.redaction.excerpts import MASK

_MIN_LENGTH = 4
"""Masking shorter values would garble the text."""
_AFTER_LABEL = re.compile(
    r"""((?:password|passwd|passphrase|token|secret|api[-_]?key)(?:=|\\?["']:[ ]?\\?["'])["']?"""
    r"""|(?:api-key|password):[ ]|\b(?:Bearer|Basic)[ ]+)[^\s&;"'\\]+""",
    re.IGNORECASE,
)
_CREDENTIAL = re.compile(
    r"-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----.*?(?:-----END [A-Z ]{0,20}PRIVATE KEY-----|\Z)"
    r"|(?<![\w-])eyJ[\w-]+\.[\w-]+\.[\w-]+"  # a JWT
    r"|(?<=://)[^\s/@]+(?=@)",
    re.DOTALL,
)


class LogRedactor:
    def __init__(self, secrets: Iterable[bytes]) -> None:
        forms = {form for secret in secrets if len(secret) >= _MIN_LENGTH for form in _encodings(secret)}
        distinctive = (form for form in forms - {"true", "false"} if len(form) >= _MIN_LENGTH)
        self._forms = sorted(distinctive, key=len, reverse=True)

    def text(self, text: str) -> str:
        text = _CREDENTIAL.sub(MASK, text)  # first, while a key's BEGIN and END lines are intact
        for form in self._forms:
            text = text.replace(form, MASK)
        return _AFTER_LABEL.sub(rf"\1{MASK}", text)

    def document(self, value: object) -> object:
        """Mask the strings of a JSON value."""
        if isinstance(value, Mapping):
            return {key: self.document(inner) for key, inner in value.items()}
        if isinstance(value, (list, tuple)):
            return [self.document(inner) for inner in value]
        return self.text(value) if isinstance(value, str) else value


def _encodings(secret: bytes) -> Iterator[str]:
    yield from (secret.hex(), base64.b64encode(secret).decode(), quote(secret, safe=""))
    for line in map(str.strip, secret.decode("utf-8", "replace").splitlines()):
        yield from (line, json.dumps(line)[1:-1], _CREDENTIAL.sub(MASK, line))
