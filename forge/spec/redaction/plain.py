"""Decide whether a variable or an argument is plain enough to be printed and stored.

No list of names knows every secret, so the value must look harmless too: a short word or number, such as
`debug` or `8080`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from forge.spec.redaction.values import is_secret_name

_PLAIN = re.compile(r"|[A-Za-z][a-z]{0,15}|[A-Z]{1,5}|-?[0-9]{1,5}(\.[0-9]{1,3})?")
_FLAG = re.compile(r"-[A-Za-z]|--[a-z][a-z-]{0,31}")
_HINTS_AT_SECRET = re.compile(
    r"pass|pwd|secret|token|credential|cookie|webhook|auth|key|salt|seed|pepper|licen[cs]e|signature"
    r"|(?<![a-z])(pw|pin|psk|otp|dsn|code)(?![a-z])",
    re.IGNORECASE,
)


def may_name_secret(name: str) -> bool:
    """Whether anything in a name hints at a secret. This is stricter than `is_secret_name`."""
    return is_secret_name(name) or bool(_HINTS_AT_SECRET.search(name))


def is_plain_setting(name: str, text: str) -> bool:
    return bool(_PLAIN.fullmatch(text)) and not may_name_secret(name)


def is_plain_command(words: Sequence[str]) -> bool:
    """Whether each word of a command is a flag, or a plain value that no flag or word marks as a secret."""
    for previous, word in zip(("", *words), words, strict=False):
        flag, sign, value = word.partition("=")
        if may_name_secret(previous.partition("=")[0]):
            return False
        if _FLAG.fullmatch(flag):
            if sign and not is_plain_setting(flag, value):
                return False
        # A one-letter option does not say what it takes: `-p` may be a port or a password.
        elif not _PLAIN.fullmatch(word) or re.fullmatch(r"-[A-Za-z]", previous):
            return False
    return True
