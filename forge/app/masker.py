"""Mask the secrets in a lab's text. Earlier values are remembered, because old logs still hold them."""

import re
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import lru_cache

from forge.errors import ForgeError
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.origins import KnownValues

_MAX_LINE = 2000
"""The longest line shown, in characters. Lines are masked before they are cut, or a secret could slip by."""
_COLOURS = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r(?=\n|\Z)")
_INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches the characters that are replaced before text is shown, such as control characters.

It also matches lone surrogates, and the Unicode controls that reverse the direction of the text after them.
"""


class Masker:
    """A growing set of secrets that several threads share. Callers add the values with `learn`.

    Attributes:
        missing_inputs: Set if the clusters' text must be withheld, because it may hold an unknown input.
    """

    def __init__(self) -> None:
        self._known = KnownValues()
        self._lock = threading.Lock()
        self._redactors: dict[bool, LogRedactor] = {}
        self._short, self._long = lru_cache(2048)(_printable), lru_cache(4)(_printable)
        self.missing_inputs: ForgeError | None = None

    @contextmanager
    def learning(self) -> Iterator[KnownValues]:
        """Lock the masker, and yield its set of known secret values so that the caller can add to it."""
        with self._lock:
            before = self._size()
            try:
                yield self._known
            finally:
                if self._size() != before:
                    self._redactors.clear()
                    self._short.cache_clear()

    def blank(self) -> KnownValues:
        """Return a set to fill for `learn` outside the lock, so that a slow cluster blocks no masking."""
        return KnownValues(public=self._known.public, names=self._known.names.copy())

    def learn(self, values: KnownValues) -> None:
        with self.learning() as known:
            known.secret |= values.secret
            known.inputs |= values.inputs
            known.names |= values.names
            known.public = values.public

    def redactor(self, *, only_secret: bool = False) -> LogRedactor:
        with self._lock:
            if only_secret not in self._redactors:
                self._redactors[only_secret] = self._known.redactor(only_secret=only_secret)
            return self._redactors[only_secret]

    def text(self, text: str, *, keys: bool = True) -> str:
        mask = self._short if len(text) <= _MAX_LINE else self._long
        return text and mask(self.redactor(), text, keys)

    def log(self, lines: Iterable[str], *, keys: bool = True) -> str:
        """Join log lines into one text, with secrets masked and overlong lines cut.

        The lines may be the tail of a log that begins in the middle of a PEM private key, whose remainder is
        masked too. Turn *keys* off for lines that `PrivateKeyLines` has masked.
        """
        masked = self.text("\n".join(line.removesuffix("\r") for line in lines), keys=keys).split("\n")
        return "\n".join(line if len(line) <= _MAX_LINE else f"{line[:_MAX_LINE]}…" for line in masked)

    def _size(self) -> tuple[object, ...]:
        known = self._known
        return len(known.secret), len(known.inputs), len(known.names), frozenset(known.public)


def _printable(redactor: LogRedactor, text: str, keys: bool) -> str:
    return _INVISIBLE.sub("\ufffd", redactor.text(_COLOURS.sub("", text), keys=keys))
