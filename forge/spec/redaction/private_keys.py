"""Find the bodies of private keys in a program's output.

A key may be printed with a logger's prefix, inside JSON, or between other log lines, and the part of a log
that is shown may lack its BEGIN line or its END line. An error may also quote those lines without a key. So
the markers only say what to expect, and each line is judged by whether it has base64 that fits.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import accumulate

from forge.spec.redaction.values import MASK
from praxis_frozen import Frozen

Span = tuple[int, int]

_SPACE = r"(?:[ +]|%20)"
_MARKER = re.compile(rf"-{{4,5}} ?(BEGIN|END)((?:{_SPACE}[A-Z0-9]{{1,12}}){{1,5}}) ?-{{4,5}}")
_SEPARATOR = r"\\{1,4}[nrt]|%0[AaDd]|\x1b\[[0-9;]{0,20}m"
_ESCAPED_DIGIT = r"\\{1,4}/|\\{1,4}u002[BbFf]|%2[BbFf]"
_TOKEN = re.compile(rf"{_SEPARATOR}|((?:[A-Za-z0-9+/]|{_ESCAPED_DIGIT})+(?:={{1,2}}(?![A-Za-z0-9+/]))?)")
_LONG_WORD = re.compile(r"[A-Za-z0-9+/\\%]{60}")
_ORDINARY_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+|[0-9]+")
_CAMEL_CASE = re.compile(r"[A-Z]?[a-z]+(?:[A-Z][a-z]{2,})+")
_KEY_START = re.compile(
    r"MII...IBADANBgkqhkiG9w0"  # RSA in PKCS #8
    r"|MII...IBAAK[BC]"  # RSA in PKCS #1
    r"|MIG.AgEAMB.GByqGSM49|MH.CAQEEI"  # elliptic curves in PKCS #8 and in SEC 1
    r"|MC4CAQAwBQYDK2V"  # Ed25519 and X25519
    r"|b3BlbnNzaC1rZXktdjE"  # OpenSSH
    r"|LS0tLS1CRUdJTiB(?:QUklWQVRF|SU0EgUFJJVkFU|FQyBQUklWQVRF|PUEVOU1NIIFBS)"  # a whole PEM file in base64
    r"|(?:ewogICJ0eXBlIjogInNlcnZpY2Vf|eyJ0eXBlIjo(?:ic2VydmljZV9h|gInNlcnZpY2Vf))"  # Google's JSON key
)
_FIRST_CHARACTERS = ("MI", "MH", "MC", "b3Bl")
"""How an unencrypted key's body begins, even if its lines are too short for `_KEY_START`."""
_OPENSSH_WIDTH = 70
_USUAL_WIDTHS = (64, _OPENSSH_WIDTH, 76)
"""The lengths of a full line of a key's body: in PEM, from OpenSSH, and from `base64`."""
_NARROWEST = 16
_WIDE = 40
SEARCHED_LINES = 200
"""How many of a log's last lines to read for an excerpt, so that a few keys do not fill them."""
_LONGEST_GAP = 200
"""How many other lines may come between two lines of a key."""


class _Word(Frozen):
    """A run of base64 characters at `span` of a line. `text` has one character for each escape sequence."""

    span: Span
    text: str

    def is_random(self, share: float) -> bool:
        """Whether upper and lower case each have this *share*, which hex, paths and prose do not."""
        upper = sum(map(str.isupper, self.text))
        lower = sum(map(str.islower, self.text))
        return upper >= share * len(self.text) and lower >= share / 2 * len(self.text)

    @property
    def may_be_base64(self) -> bool:
        if len(self.text) < 2 * _NARROWEST:
            return not _ORDINARY_WORD.fullmatch(self.text)
        return self.is_random(0.1)

    @property
    def may_end_a_key(self) -> bool:
        """Whether this may be one of a key's last lines, if nothing is known about the lines before it."""
        if not self.may_be_base64 or _CAMEL_CASE.fullmatch(self.text):
            return False
        is_long = len(self.text) >= _NARROWEST and self.is_random(0.1)
        return is_long or len(self.text) % 4 == 0 or self.text.endswith("=")


class PrivateKeyLines:
    """Masks the bodies of private keys in one stream of output that is shown line by line."""

    def __init__(self) -> None:
        self._has_begun = False
        self._begin_layout: tuple[str, str] | None = None
        self._is_confirmed = False
        """Whether a body has followed the BEGIN line, which an error therefore did not just quote."""
        self._is_public = False
        self._width = 0
        """The length of a full line of the key that is being printed, or 0."""
        self._layout: tuple[str, str] | None = None
        self._gap = 0

    def mask(self, line: str) -> str:
        """Return *line* with any part of a private key's body replaced by `***`.

        Call it with every line of the stream, in order.
        """
        span = self.find(line)
        return line if span is None else line[: span[0]] + MASK + line[span[1] :]

    def mask_all(self, lines: Sequence[str]) -> list[str]:
        """Mask the first lines of the stream, which may begin with the short last line of a key."""
        before_ends = _lines_before_ends(lines)
        masked = list(map(self.mask, lines))
        return [MASK if number in before_ends else line for number, line in enumerate(masked)]

    def find(self, line: str) -> Span | None:
        """Return the part of the stream's next line that has a key's body, or None."""
        spans: list[Span] = []
        position = 0
        begin: int | None = None
        for marker in (*_MARKER.finditer(line), None):
            end = len(line) if marker is None else marker.start()
            if body := self._find_body(line, position, end):
                spans.append(body if begin is None else (begin, end))
            if marker is None:
                break
            is_private = "PRIVATE" in marker[2]
            if body and is_private and marker[1] == "END":
                spans.append(marker.span())
            begin = marker.start() if is_private and marker[1] == "BEGIN" else None
            self._pass_marker(is_begin=marker[1] == "BEGIN", is_private=is_private)
            if begin is not None:
                self._begin_layout = _layout(line, marker.span())
            position = marker.end()
        self._gap = 0 if spans else self._gap + 1
        if self._gap > _LONGEST_GAP:
            self._reset()
        if not spans:
            return None
        is_only_body = self._is_confirmed and position == 0
        return (0, len(line)) if is_only_body else (spans[0][0], spans[-1][1])

    def _pass_marker(self, *, is_begin: bool, is_private: bool) -> None:
        if is_private:
            self._reset()
            self._has_begun = is_begin
        elif not self._has_begun:  # another thread may print a certificate in the middle of a key
            self._reset()
            self._is_public = is_begin

    def _reset(self) -> None:
        self._has_begun = False
        self._begin_layout = None
        self._is_confirmed = False
        self._is_public = False
        self._width = 0
        self._layout = None
        self._gap = 0

    def _find_body(self, line: str, start: int, end: int) -> Span | None:
        """Return the span of the key's words between two positions of a line, or None."""
        if not (self._has_begun or self._width or _LONG_WORD.search(line, start, end)):
            return None
        found: list[_Word] = []
        previous = None
        for word in _words(line, start, end):
            follows_several = len(found) > 1 and found[-1] is previous
            follows_begin = self._may_follow_begin(word, line, is_on_its_line=start > 0)
            if self._is_full_line(word, follows_begin=follows_begin):
                found.append(word)
                self._is_confirmed |= follows_begin
                self._width = max(self._width, len(word.text))
                self._layout = _layout(line, word.span)
            elif follows_several or self._is_last_line(word, line):
                found.append(word)
                break
            previous = word
        return (found[0].span[0], found[-1].span[1]) if found else None

    def _may_follow_begin(self, word: _Word, line: str, *, is_on_its_line: bool) -> bool:
        """Whether a word is placed like the body of the key that has begun, and not like a mere token."""
        if not self._has_begun or len(word.text) < _NARROWEST:
            return False
        if self._is_confirmed or is_on_its_line or word.text.startswith(_FIRST_CHARACTERS):
            return True
        if line.endswith("\\n", 0, word.span[0]):  # an escaped key that a terminal or a logger has wrapped
            return True
        layout = _layout(line, word.span)
        # A key's second line shows that the first was no token, although a label may precede only BEGIN.
        is_repeated = len(word.text) == self._width and layout == self._layout and self._gap == 0
        return is_repeated or layout == self._begin_layout or _is_alone(word, line)

    def _is_full_line(self, word: _Word, *, follows_begin: bool) -> bool:
        length = len(word.text)
        if length < _NARROWEST:
            return False
        if _KEY_START.match(word.text):
            return True
        if self._is_public:
            return False
        if length in _USUAL_WIDTHS or length == self._width:
            return word.is_random(0.1)
        may_be_first = length >= _WIDE or word.text.startswith(_FIRST_CHARACTERS)
        return follows_begin and (may_be_first or bool(self._width)) and word.is_random(0.22)

    def _is_last_line(self, word: _Word, line: str) -> bool:
        """Whether a word may be a key's last line, which is shorter, and is printed like those before it."""
        length = len(word.text)
        if length > self._width:
            return False
        if word.text.endswith("=") and length % 4 == 0 and self._is_confirmed:
            return True
        is_whole = length % 4 == 0 or self._width % 4 != 0
        is_likely = self._is_confirmed or word.may_be_base64
        return is_whole and is_likely and _layout(line, word.span) == self._layout


def private_keys_in(text: str) -> list[Span]:
    """Return the spans of the private keys in a text, with the BEGIN and END lines that adjoin them."""
    has_markers = "PRIVATE" in text
    if not has_markers and not _LONG_WORD.search(text):
        return []
    lines = text.split("\n")
    starts = [0, *accumulate(len(line) + 1 for line in lines)]
    found = list(map(PrivateKeyLines().find, lines))
    for number in _lines_before_ends(lines):
        found[number] = (0, len(lines[number]))
    spans = []
    for number, span in enumerate(found):
        if span is None:
            continue
        start = starts[number] + span[0]
        end = starts[number] + span[1]
        if has_markers and span == (0, len(lines[number])):
            if number > 0 and (marker := _private_marker(lines[number - 1], "BEGIN")):
                start = starts[number - 1] + marker.start()
            elif number > 0 and found[number - 1] == (0, len(lines[number - 1])):
                start -= 1  # the lines of a key become one mask
            if number + 1 < len(lines) and (marker := _private_marker(lines[number + 1], "END")):
                end = starts[number + 1] + marker.end()
        spans.append((start, end))
    return spans


def last_lines(lines: Sequence[str], count: int) -> Sequence[str]:
    """Return a log's last *count* lines, where a private key counts as the one line that masking leaves.

    The result is not masked, because a known secret that contains a key must be found whole.
    """
    masked = PrivateKeyLines().mask_all(lines)
    starts = []
    is_in_key = False
    for number, line in enumerate(lines):
        follows_key = is_in_key
        is_in_key = masked[number] != line or (follows_key and not line.strip())
        if not (follows_key and is_in_key):
            starts.append(number)
    return lines[starts[-count:][0] :] if starts else ()


def _lines_before_ends(lines: Sequence[str]) -> set[int]:
    """Return the numbers of the lines that an END line shows to be a key's, whatever their length.

    Such a line has nothing but base64, or has one base64 word that is printed like that END line.
    """
    numbers = set()
    layout = None
    end_number = 0
    is_nearest = False
    for number in reversed(range(len(lines))):
        line = lines[number]
        if _private_marker(line, "BEGIN") or end_number - number > _LONGEST_GAP:
            layout = None
        elif marker := _private_marker(line, "END"):
            layout = _layout(line, marker.span())
            is_nearest = True
            if _is_only_base64(line[: marker.start()]) and not _LONG_WORD.search(line):
                numbers.add(number)
        elif layout is not None and line.strip():
            if _is_only_base64(line) or _is_printed_like(layout, line, is_nearest=is_nearest):
                numbers.add(number)
            is_nearest = False
        if layout is None or is_nearest or number in numbers:
            end_number = number
    return numbers


def _is_printed_like(end_layout: tuple[str, str], line: str, *, is_nearest: bool) -> bool:
    """Whether a line has base64 where an END line has its marker. *is_nearest* means that they adjoin."""
    is_adjoining = is_nearest and end_layout == ("", "")
    for word in _words(line, 0, len(line)):
        before, after = _layout(line, word.span)
        if (before, after) == end_layout and (is_adjoining or word.may_be_base64):
            return True
        # A closing quote or bracket may follow only the END line.
        is_last_word = not any(other.text.strip("+") for other in _words(line, word.span[1], len(line)))
        if is_nearest and before == end_layout[0] and is_last_word and word.may_end_a_key:
            return True
    return False


def _is_only_base64(line: str) -> bool:
    """Whether a line has a part of a key's body and, apart from quotes and other punctuation, little else."""
    base64_length = 0
    other_length = 0
    for word in _words(line, 0, len(line)):
        if word.may_end_a_key:
            base64_length += len(word.text)
        else:
            other_length += len(word.text.strip("+"))
    return base64_length > 4 * other_length


def _is_alone(word: _Word, line: str) -> bool:
    """Whether a line has only punctuation beside a word."""
    return all(other == word or not other.text.strip("+") for other in _words(line, 0, len(line)))


def _private_marker(line: str, which: str) -> re.Match[str] | None:
    markers = _MARKER.finditer(line) if "PRIVATE" in line else ()
    return next((one for one in markers if one[1] == which and "PRIVATE" in one[2]), None)


def _words(line: str, start: int, end: int) -> Iterator[_Word]:
    for token in _TOKEN.finditer(line, start, end):
        if token[1]:
            yield _Word(token.span(), re.sub(_ESCAPED_DIGIT, "/", token[1]))


def _layout(line: str, span: Span) -> tuple[str, str]:
    """Return the pattern of the text before and after a span, in which all words and numbers are alike.

    A logger prints each line of a key with the same pattern, although its time and ids differ. Only the
    nearest text counts, so that a long line takes no longer.
    """

    def pattern(text: str) -> str:
        return re.sub(r"[\w.+-]+", "x", " ".join(text.split()))

    reach = 300
    return pattern(line[max(0, span[0] - reach) : span[0]]), pattern(line[span[1] : span[1] + reach])
