"""Mask the secrets in a lab's text. Earlier values are remembered, because old logs still hold them."""

import re
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import lru_cache

from forge.spec.redaction.origins import KnownValues

_MAX_LINE = 2000
"""The longest line shown, in characters. Lines are masked before they are cut, or a secret could slip by."""
_COLOURS = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r(?=\n|\Z)")
_INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches the characters that are replaced before text is shown, such as control characters.

It also matches lone surrogates, and the Unicode controls that reverse the direction of the text after them.
"""


class Masker:
    """Replaces known secret values in text with a mask. Callers add the values with `learn`. Thread-safe."""

    def __init__(self) -> None:
        self._known = KnownValues()
        self._lock = threading.Lock()
        self._mask: Callable[[str, bool], str] | None = None

    @contextmanager
    def learning(self) -> Iterator[KnownValues]:
        """Lock the masker, and yield its set of known secret values so that the caller can add to it."""
        with self._lock:
            before = self._size()
            try:
                yield self._known
            finally:
                if self._size() != before:
                    self._mask = None

    def learn(self, values: KnownValues) -> None:
        with self.learning() as known:
            known.secret |= values.secret
            known.unclassified |= values.unclassified
            known.names |= values.names
            known.public = values.public

    def text(self, text: str, *, keys: bool = True) -> str:
        if not text:
            return ""
        with self._lock:
            mask = self._mask = self._mask or self._masking()
        return mask(text, keys)

    def log(self, lines: Iterable[str], *, keys: bool = True) -> str:
        """Join log lines into one text, with secrets masked and overlong lines cut.

        The lines may be the tail of a log that begins in the middle of a PEM private key, whose remainder is
        masked too. Turn *keys* off for lines that `PrivateKeyLines` has masked.
        """
        masked = self.text("\n".join(line.removesuffix("\r") for line in lines), keys=keys).split("\n")
        return "\n".join(line if len(line) <= _MAX_LINE else f"{line[:_MAX_LINE]}…" for line in masked)

    def _size(self) -> tuple[object, ...]:
        known = self._known
        return len(known.secret), len(known.unclassified), len(known.names), frozenset(known.public)

    def _masking(self) -> Callable[[str, bool], str]:
        redactor = self._known.redactor()

        def mask(text: str, keys: bool) -> str:
            return _INVISIBLE.sub("\ufffd", redactor.text(_COLOURS.sub("", text), keys=keys))

        short, long = lru_cache(2048)(mask), lru_cache(4)(mask)
        return lambda text, keys: short(text, keys) if len(text) <= _MAX_LINE else long(text, keys)
