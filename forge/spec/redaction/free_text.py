"""Find secrets in text whose format Forge does not know: a chart's values, a command, a configuration file.

No list of names knows `httpHeaderValue1`, `mysql -p` or the second column of a user list. So a word of such a
text is shown only if it reads like a word or a number, whatever stands before it.
"""

import re
from collections.abc import Collection, Iterator

from forge.spec.parser.nodes import Path
from forge.spec.redaction.names import is_secret_name
from forge.spec.redaction.spans import COMMAND_KEYS
from forge.spec.redaction.values import FREE_FORM, MASK

_WORD = re.compile(r"""[^\s"'<>=,;()\[\]{}]+""")
_SHORT_OPTION = re.compile(r"\A-[A-Za-z]")
_RUN = re.compile(r"[A-Za-z0-9]{8,}")
_NUMBER = re.compile(r"[0-9]{1,13}[A-Za-z]{0,2}|v[0-9][a-z]+[0-9]")
"""Matches harmless mixes of letters and digits: quantities such as `52428800ms`, and `v1alpha1`."""
_PART = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_SHORTEST_IN_LOGS = 12
"""A shorter run of letters and digits, such as `postgres16`, is too often a name to be masked in logs."""
URL_DELIMITER = re.compile(r"[@:/?#&%]")
_IDENTIFIER_KEY = re.compile(r".*(?:image|repository|tag|digest|sha256|version|name)", re.IGNORECASE)
_DIRECTIVE = re.compile(r"""(?<![\w./$-])([\w.-]++)(?:>|["']?[ \t]++)(?=[^\s{])""")
_WITH_FILES = frozenset({"values", "data", "patch"})
"""The fields of forge.yaml in which a text of several lines is usually a program's configuration file."""


def is_free_text(path: Path) -> bool:
    """Whether the string at *path* in forge.yaml is the user's own text, and not an image or a name."""
    fields = _fields(path)
    is_inside = any(name in FREE_FORM or name in COMMAND_KEYS for name in fields)
    return is_inside and not _IDENTIFIER_KEY.fullmatch(fields[-1])


def is_embedded_file(path: Path, text: str) -> bool:
    return "\n" in text.strip() and not _WITH_FILES.isdisjoint(_fields(path))


def without_random_words(text: str, public: Collection[str] = ()) -> str:
    """Mask each word that looks like a generated password. The *public* values in a word do not count."""

    def masked(word: re.Match[str]) -> str:
        rest = word[0]
        for value in filter(_random_runs, public):
            rest = rest.replace(value, " ")
        return MASK if _random_runs(rest) else word[0]

    return _WORD.sub(masked, text)


def without_words(text: str, secrets: Collection[str]) -> str:
    """Mask each of the *secrets* where it is a whole word, or follows a one-letter option such as `-p`."""
    for secret in sorted((one for one in secrets if one in text), key=len, reverse=True):
        text = re.sub(rf"(?:(?<![\w./-])|(?<=(?<![\w-])-[A-Za-z])){re.escape(secret)}(?![\w./-])", MASK, text)
    return text


def masked_line(line: str) -> str:
    """Mask a line of a configuration file: its random words, and all after a name such as `requirepass`."""
    for directive in _DIRECTIVE.finditer(line):
        if is_secret_name(directive[1]):
            return without_random_words(line[: directive.end()]) + MASK
    return without_random_words(line)


def random_words(text: str) -> Iterator[str]:
    """Yield the words and URL parts that look like generated passwords, so that logs can mask them."""
    if "-----BEGIN " in text:  # a certificate is public, and a private key is recognized as a whole
        return
    for word in filter(_random_runs, _WORD.findall(text)):
        for part in (_SHORT_OPTION.sub("", word), *URL_DELIMITER.split(word)):
            if any(len(run) >= _SHORTEST_IN_LOGS for run in _random_runs(part)):
                yield part


def _random_runs(word: str) -> list[str]:
    if "sha256:" in word:  # an image's digest
        return []
    return [run for run in _RUN.findall(word) if not _is_readable(run)]


def _is_readable(run: str) -> bool:
    """Whether a run is a number, or words as in `IfNotPresent`. Random letters change case more often."""
    if not run.isalpha():
        return bool(_NUMBER.fullmatch(run))
    lengths = [len(part) for part in _PART.findall(run)]
    return min(lengths) >= 2 and max(lengths) < 32 and len(run) >= 3 * len(lengths)


def _fields(path: Path) -> list[str]:
    """Return the field names in a forge.yaml path, after its section, such as `spec.services`.

    A stack's name is left out, so that a stack called `data` is not taken for a ConfigMap's `data`.
    """
    below = path[3:] if path[:2] == ("spec", "stacks") else path[2:]
    return [step for step in below if isinstance(step, str)]
