"""Decide whether a variable or an argument is plain enough to be printed and stored.

No list of names knows every secret, so the value must look harmless too: a short word or number, such as
`debug` or `8080`.
"""

import re
from collections.abc import Sequence

from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.values import doubtful_words

_PLAIN = re.compile(r"|[A-Za-z][a-z]{0,15}|[A-Z]{1,5}|-?[0-9]{1,5}(\.[0-9]{1,3})?")
_FLAG = re.compile(r"-[A-Za-z]|--[a-z][a-z-]{0,31}")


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


def doubtful_arguments(arguments: Sequence[str]) -> set[int]:
    """Return the positions of the arguments to mask where a command is quoted, as in an error or a diff.

    These are the `doubtful_words`, and each value whose flag or `name=` hints at a secret.
    """
    doubtful = doubtful_words(arguments)
    previous = ""
    for index, argument in enumerate(arguments):
        for word in argument.split():  # an argument may be a whole script
            is_flag_value = _FLAG.fullmatch(previous) and not word.startswith("-")
            names = [word.rpartition("=")[0], previous if is_flag_value else ""]
            if any(name.startswith("--from-literal") or may_name_secret(name) for name in names):
                doubtful.add(index)
            previous = word
    return doubtful
