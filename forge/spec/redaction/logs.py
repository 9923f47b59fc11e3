"""Mask secrets in logs and events: known values in their usual encodings, and credential patterns.

Every match is found in the original text, and overlapping ones are masked together. Masking one after another
would cut a value in two, and leave the rest unrecognized.
"""

import base64
import hashlib
import re
import string
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import accumulate

from forge.spec.redaction.names import CERTAIN_ENDING, CERTAIN_ENDINGS
from forge.spec.redaction.private_keys import Span, private_keys_in
from forge.spec.redaction.shape import looks_generated
from forge.spec.redaction.values import MASK

_MIN_LENGTH = 4
"""The minimum length of a value that is masked. Masking shorter values would garble the text."""
_CHUNK = re.compile(".{4}")
_PIECE = 16
_PIECES_UP_TO = 256
"""How many leading characters of a secret's hex or base64 form are searched for in short pieces.

A log may wrap or truncate a long encoded secret, so a search for the whole would miss it.
"""
_VALUE_END = r"""[.,:)\]}]*(?![^\s&;"'\\])"""
_PROSE = rf"""(?-i:[A-Za-z][a-z]{{0,15}}|[A-Z]{{1,5}})(?:=\\?"|{_VALUE_END})"""
"""Matches a word after `Bearer` or `Basic` that is no token, as in "invalid bearer token" or `realm="x"`."""
_LABELS = [re.compile(rf"""{one}(?=["'\\=:])""") for one in CERTAIN_ENDINGS]
_LABELS += map(re.compile, ("authorization", "bearer ", "basic "))
"""The labels at which `_AFTER_LABEL` is tried, in lower case. Separate patterns are much faster than one."""
_NAME = re.compile(r"[\w.-]*")
_AFTER_LABEL = re.compile(
    rf"""(?:{CERTAIN_ENDING}(?:=["']?|\\?["']:[ ]?\\?["'])"""
    # A name after a slash is a resource's key, as in "secret/db-password: not created yet".
    r"""|(?<![\w./-])[\w.-]{0,64}?(?:api-key|password):[ ]"""
    r"""|authorization[\\"':=\[ ]{1,8}(?:Bearer|Basic)[ ]+"""
    rf"""|\b(?:Bearer|Basic)[ ]++(?!{_PROSE})"""
    # These only say whether there is a secret, as in MySQL's "(using password: YES)".
    rf""")(?!(?:true|false|yes|no|null|none|<nil>){_VALUE_END})([^\s&;"'\\]+)""",
    re.IGNORECASE,
)
_CREDENTIALS = (
    re.compile(r"(eyJ(?<![\w-]eyJ)[\w-]+\.[\w-]+\.[\w-]+)"),  # a JWT
    re.compile(r"""["'](?:[dpq]|dp|dq|qi)\\?["']:[ ]?\\?["']([\w-]{43,})"""),  # the private parts of a JWK
    # A short word without a password is a user, as in ssh://git@. After `host:80?`, the @ is in the query.
    re.compile(r'://(?![a-z][a-z_-]{0,15}@|[\w.-]+(?::[0-9]+)?\?\w+=)([^\s/"]+)@'),
)
_EXISTING_SECRET = re.compile(r"--existing-?secret=", re.IGNORECASE)
"""Matches a flag that takes the name of a Secret."""
_ESCAPE = r"(?:%(?:25)?[0-9A-Fa-f]{2}|\\{1,4}(?:u[0-9A-Fa-f]{4}|x[0-9A-Fa-f]{2}|[0-7]{3}|[tbf])|&#?\w{1,8};)"
_QUOTED = {" ": r"|\+|%2B", "'": r"""|'\\''|'"'"'|''""", '"': '|""'}
_RUNS = re.compile(r"([A-Za-z0-9]+)|\\+|.", re.DOTALL)
_ENCODED_CHARACTERS = string.ascii_letters + string.digits + "_+/%\\-"
_ENCODED_WORD = re.compile(f"[{re.escape(_ENCODED_CHARACTERS)}]*=*")
_ONLY_RUNS = bytes(code if bytes([code]).isalnum() else ord(" ") for code in range(256))
_HEADING = re.compile(r"(?:- )?[\w./-]+:(?: [|>]-?)?|\[[\w. -]+\]")
_WHOLE_KEY = re.compile(
    r"(-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----.*?(?:-----END [A-Z ]{0,20}PRIVATE KEY-----|\Z))", re.DOTALL
)
"""Matches a private key in a variable's value. In a log, an error may only quote the BEGIN line."""


class LogRedactor:
    """Masks secrets in log text and in documents.

    Args:
        words: Short values that may be secret, which are masked only where no letter adjoins them.
        names: Public names, such as image references, inside which a secret's text is not masked.
    """

    def __init__(
        self, secrets: Iterable[bytes], words: Iterable[str] = (), names: Iterable[str] = ()
    ) -> None:
        values = {secret for secret in secrets if _is_masked(secret.decode("latin-1"))}
        self._words = {word for word in words if _is_masked(word) and word.encode() not in values}
        values |= {word.encode() for word in self._words}
        lines = {line.strip() for value in values for line in value.decode("utf-8", "replace").splitlines()}
        headings = {line for line in lines if is_heading(line) and line.encode() not in values}
        # A script's line `pass` must not be masked in "password".
        whole = {value.strip().decode("latin-1") for value in values}
        self._short_lines = {line for line in lines - whole if len(line) < 8 and line.isalpha()}
        self._plain = _Index(filter(_is_masked, lines - headings))
        self._encoded = _Index({form for value in values for form in _encodings(value)})
        self._names = set(names)

    def text(self, text: str, *, patterns: bool = True, keys: bool = True) -> str:
        """Mask the known secrets in a text and, with *patterns*, anything that looks like a credential.

        Secrets shorter than 4 characters, `true` and `false` are not masked. Turn *patterns* off if another
        redactor, which knows more values, follows. Turn *keys* off for a line that `PrivateKeyLines` has
        masked.
        """
        spans = [*self._outside_names(text, self._known(text))]
        if patterns:
            spans += [match.span(1) for match in _credentials(text)]
        if patterns and keys:
            spans += private_keys_in(text)
        pieces: list[str] = []
        done = 0
        for start, end in sorted(spans):
            if start > done or not pieces:
                pieces += (text[done:start], MASK)
            done = max(done, end)
        return "".join(pieces) + text[done:]

    def lines(self, lines: Sequence[str]) -> tuple[str, ...]:
        """Mask consecutive lines as one text, because a private key spans several of them."""
        return tuple(self.text("\n".join(lines)).split("\n")) if lines else ()

    def document(self, value: object) -> object:
        """Return a copy of a JSON value with the secrets in its strings masked. Keys are left as they are."""
        if isinstance(value, Mapping):
            return {key: self.document(inner) for key, inner in value.items()}
        if isinstance(value, (list, tuple)):
            return [self.document(inner) for inner in value]
        return self.text(value) if isinstance(value, str) else value

    def holds_secret(self, text: str) -> bool:
        return any(self._outside_names(text, self._known(text)))

    def _known(self, text: str) -> list[Span]:
        runs = b" ".join(set(text.encode("ascii", "replace").translate(_ONLY_RUNS).split())).decode()
        chunks = {"", *_CHUNK.findall(runs)}
        spans = []
        for value, (start, end) in self._plain.find(text, runs, chunks):
            before = text[start - 1 : start] if value in self._words else ""
            after = text[end : end + 1] if value in self._words or value in self._short_lines else ""
            if not (before.isalpha() or after.isalpha()):
                spans.append((start, end))
        # The first and last characters of a value in base64 depend on the bytes around it, so they are not
        # part of the match. The whole encoded word is masked to cover them.
        done = 0
        for start, end in sorted(span for _, span in self._encoded.find(text, runs, chunks)):
            if end > done and (rest := _ENCODED_WORD.match(text, end)):
                word_start = done + len(text[done:start].rstrip(_ENCODED_CHARACTERS))
                done = rest.end()
                spans.append((word_start, done))
        return spans

    def _outside_names(self, text: str, spans: list[Span]) -> Iterator[Span]:
        """Yield the spans to mask, except those inside a public name, as `postgres` in `postgres:16`."""
        names = self._names if spans else ()
        found = sorted(m.span() for n in names if n in text for m in re.finditer(re.escape(n), text))
        starts, reach = [start for start, _ in found], [0, *accumulate((end for _, end in found), max)]
        for start, end in spans:
            if reach[bisect_left(starts, start)] < end and reach[bisect_left(starts, start + 1)] <= end:
                yield start, end


def credentials_in(text: str) -> Iterator[str]:
    """Yield the parts of a text that look like credentials. Of `user:password`, that is the password."""
    text = _EXISTING_SECRET.sub("", text)
    for match in (*_credentials(text), *_WHOLE_KEY.finditer(text)):
        yield match[1].split(":", 1)[-1] if match[0].startswith("://") else match[1]


def is_heading(line: str) -> bool:
    """Whether a line of a file, such as `route:` or `[default]`, only introduces the lines below it."""
    return bool(_HEADING.fullmatch(line)) and not looks_generated(line)


def _is_masked(value: str) -> bool:
    return len(value) >= _MIN_LENGTH and value.strip().lower() not in ("true", "false")


def _credentials(text: str) -> Iterator[re.Match[str]]:
    lowered = text.encode("ascii", "replace").lower().decode()  # str.lower may change the length
    starts = {found.start() for label in _LABELS for found in label.finditer(lowered)}
    for at in [at for at in starts if lowered.startswith(("api-key: ", "password: "), at)]:
        # This form is matched from the start of its name, as in `db.password: `.
        name = _NAME.match(text[max(0, at - 64) : at][::-1])
        starts.add(at - len(name[0]) if name else at)
    end = 0
    for at in sorted(starts):
        if at >= end and (match := _AFTER_LABEL.match(text, at)):
            end = match.end()
            yield match
    for pattern in _CREDENTIALS:
        yield from pattern.finditer(text)


class _Index:
    """Finds many values in a text, at a cost that does not grow with the number of absent ones.

    Escaping does not change a value's runs of letters and digits. If the text is cut into chunks of four
    characters, a run of seven has a whole chunk wherever it begins, so most values need no search.
    """

    def __init__(self, values: Iterable[str]) -> None:
        self._runs = {value: re.findall(r"[A-Za-z0-9]+", value) for value in values}
        self._by_chunk: dict[str, list[str]] = defaultdict(list)
        for value, runs in self._runs.items():
            longest = max(runs, key=len, default="")
            for chunk in [longest[at : at + 4] for at in range(4)] if len(longest) >= 7 else [""]:
                self._by_chunk[chunk].append(value)

    def find(self, text: str, runs: str, chunks: set[str]) -> Iterator[tuple[str, Span]]:
        """Yield each occurrence of each value. *runs* and *chunks* are the text's distinct ones."""
        for value in set().union(*(self._by_chunk[one] for one in self._by_chunk.keys() & chunks)):
            match = _pattern(value).search(text) if all(run in runs for run in self._runs[value]) else None
            while match:
                yield value, match.span()
                match = match.re.search(text, match.start() + 1)  # it may overlap itself


@lru_cache(maxsize=1024)
def _pattern(value: str) -> re.Pattern[str]:
    """Return a regular expression that matches *value* even if its punctuation is escaped.

    It covers the escapes of URLs, JSON, HTML, SQL, C and shells.
    """
    pieces = []
    for run in _RUNS.finditer(value):
        if run[1]:
            pieces.append(run[1])
        elif run[0][0] == "\\":
            pieces.append(rf"(?:%(?:25)?5[Cc]|\\){{{len(run[0])},{4 * len(run[0])}}}")
        else:
            escaped = f"{_ESCAPE}{{1,{len(run[0].encode())}}}"
            pieces.append(rf"(?:{escaped}{_QUOTED.get(run[0], '')}|\\{{0,3}}{re.escape(run[0])})")
    return re.compile("".join(pieces))


def _encodings(secret: bytes) -> Iterator[str]:
    """Yield the encoded forms of a secret to search for: its SHA-256, and pieces of hex and base64.

    Base64 encodes three bytes at a time, so the secret's form depends on its offset in longer data. The forms
    for all three offsets are yielded.
    """
    yield hashlib.sha256(secret).hexdigest()
    secret = secret.strip() or secret
    forms = [secret.hex(), secret.hex().upper()]
    for offset in range(3):
        stable = slice((offset * 8 + 5) // 6, (offset + len(secret)) * 8 // 6)
        forms += [base64.b64encode(bytes(offset) + secret, alt).decode()[stable] for alt in (b"+/", b"-_")]
    for form in forms:
        starts = range(0, min(len(form) - _PIECE, _PIECES_UP_TO), _PIECE)
        yield from (form[start : start + _PIECE] for start in starts)
        yield form[-_PIECE:]
