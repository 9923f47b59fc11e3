"""Build source excerpts for error messages, with possible secrets masked.

In a parsed file, the spans from spans.py are masked. In a file that failed to parse, everything except keys
and punctuation is, unless the line evidently holds ordinary settings.
"""

import re
from bisect import bisect_right
from collections.abc import Collection, Iterable

from forge.spec.parser.nodes import Node, Path, Span
from forge.spec.problems import Excerpt
from forge.spec.redaction.spans import holds_secrets, secret_spans
from forge.spec.redaction.values import MASK, doubtful_words, without_userinfo
from praxis_frozen import Frozen

_MAX_LINE = 160  # longer lines are truncated around the caret to fit a terminal

_FIRST_KEY = r"^\s*(?:- +)*[\w./-]+(?=\s*:(?:\s|$))"
_FLOW_KEY = r"(?<=[{,])\s*[A-Za-z_][\w./-]*(?=\s*:(?:\s|$))"
_REST = r"[^\s{}\[\],:\"'#&|>-]+[\w=+/-]*"
_LINE = re.compile(f"(?P<key>{_FIRST_KEY})|{_REST}")
_FLOW_LINE = re.compile(f"(?P<key>{_FIRST_KEY}|{_FLOW_KEY})|{_REST}")
_KEY = re.compile(r"""(?:^[\s-]*|(?<=[{,])\s*(?=[^\s,]+:))["']?([^\s"':{}\[\],]+)""")


class ExcerptMasker:
    """Builds the masked excerpts of one file for error messages.

    Spans and masked lines are cached, because a file may be a single 4 MiB line.

    Args:
        hides: The paths of further fields, such as unknown keys, whose values are masked entirely.
        written: The file's YAML tree as written, if *root* is the tree after `include` and `repeat` were
            expanded. A value that is secret in either tree is
            masked.
    """

    def __init__(
        self, lines: tuple[str, ...], root: Node, hides: Collection[Path] = (), written: Node | None = None
    ) -> None:
        self._written = written
        self._lines = lines
        self._root = root
        self._hides = hides
        self._spans: dict[int, list[Span]] | None = None
        self._masked: dict[int, _MaskedLine] = {}

    def excerpt(self, span: Span) -> Excerpt | None:
        """Return the first line of *span* with a caret position, or None past the end of the file."""
        if not 1 <= span.line <= len(self._lines):
            return None
        line = self._line(span.line)
        written = self._lines[span.line - 1]
        stop = span.end_column if span.end_line == span.line else len(written.rstrip()) + 1
        start = line.column(span.column)
        return _truncate(line.text, start, max(1, line.column(stop) - start))

    def _line(self, number: int) -> _MaskedLine:
        if self._spans is None:
            file = self._written.span.file if self._written else ""
            self._spans = secret_spans(self._root, self._hides, file)
            for line, spans in secret_spans(self._written, (), file).items() if self._written else ():
                self._spans.setdefault(line, []).extend(spans)
        if number not in self._masked:
            self._masked[number] = _mask_line(self._lines[number - 1], number, self._spans.get(number, ()))
        return self._masked[number]


class _MaskedLine(Frozen):
    """A source line with its secrets replaced by `***`.

    Attributes:
        cuts: For each mask in order, its start and end columns in the original line, and its start in `text`.
    """

    text: str
    cuts: tuple[tuple[int, int, int], ...]

    def column(self, written: int) -> int:
        """Map an original column to the masked line. Columns inside a mask map to its start."""
        index = bisect_right(self.cuts, written, key=lambda cut: cut[0]) - 1
        if index < 0:
            return written
        _, end, now = self.cuts[index]
        return now if written < end else now + len(MASK) + written - end


_COMMENT = re.compile(r"(?:^|[\s}\]\"'])#(.*)")  # libyaml also allows one right after a bracket


def _mask_line(text: str, line: int, secret: Iterable[Span]) -> _MaskedLine:
    """Return a source line with the *secret* spans, any comment and any URL's login masked.

    A comment is masked because it may hold a commented-out secret.
    """
    pieces: list[str] = []
    cuts: list[tuple[int, int, int]] = []
    done = now = 1
    comment = _COMMENT.search(text)
    behind = [Span(line, comment.start(1) + 1, line, len(text) + 1)] if comment else []
    for span in sorted((*secret, *behind), key=lambda s: (s.line, s.column)):
        indentation = len(text) - len(text.lstrip()) + 1 if span.line < line else 1
        begin = max(done, span.column if span.line == line else indentation)
        end = span.end_column if span.end_line == line else len(text) + 1
        if begin < end:
            pieces += (text[done - 1 : begin - 1], MASK)
            now += begin - done
            cuts.append((begin, end, now))
            now += len(MASK)
            done = end
    pieces.append(text[done - 1 :])
    return _MaskedLine(without_userinfo("".join(pieces)), tuple(cuts))


def unparsed_excerpt(
    lines: tuple[str, ...], line: int, column: int, known_keys: Collection[str] = ()
) -> Excerpt | None:
    """Return a masked excerpt of a file that failed to parse, or None if the line does not exist.

    *known_keys* are the schema's keys, by which a line of ordinary settings is recognized and left readable.
    """
    if not 1 <= line <= len(lines):
        return None
    text = lines[line - 1].replace("\t", "\u2192")
    words = _LINE if "'" in text or '"' in text else _FLOW_LINE  # quoted text contains no keys
    masked = words.sub(lambda m: m[0] if m["key"] else re.sub(r"\S", "*", m[0]), text)
    if _is_ordinary(lines[:line], known_keys):
        masked = _mask_line(text, line, ()).text
    shown = "".join(c if c.isprintable() else "\ufffd" for c in masked)
    return _truncate(shown, min(column, len(shown) + 1), 1)


def _is_ordinary(lines: tuple[str, ...], known_keys: Collection[str]) -> bool:
    """Whether the last of *lines*, from a YAML file that failed to parse, may be shown unmasked.

    The keys on it and on its parent lines must all be *known_keys* that hold no secrets, and no word on it
    may look like a password or token.
    """
    *above, text = lines
    keys = _KEY.findall(text[:_MAX_LINE])
    if not keys or len(text) > _MAX_LINE or doubtful_words([re.sub(r"""[\[\],"']""", " ", text)]):
        return False
    depth = _indentation(text)
    for outer in reversed(above):
        if outer.strip()[:1] not in ("", "#") and _indentation(outer) < depth:
            depth = _indentation(outer)
            if outer.strip() == "stacks:" and len(keys) > 1:
                # The user chooses a stack's name, so it is never one of the schema's keys.
                keys.pop()
            keys += _KEY.findall(outer) if len(outer) <= _MAX_LINE else [""]
    return all(key in known_keys and not holds_secrets(key) for key in keys) and "build" not in keys


def _indentation(text: str) -> int:
    return len(text) - len(text.lstrip(" \t-"))


def _truncate(text: str, column: int, length: int) -> Excerpt:
    text = text.rstrip()
    if len(text) <= _MAX_LINE:
        return Excerpt(text, column, length)
    begin = max(0, min(column - _MAX_LINE // 2, len(text) - _MAX_LINE))
    lead = "\u2026" if begin else ""
    shown = lead + text[begin : begin + _MAX_LINE]
    at = column - begin + len(lead)
    return Excerpt(shown, at, max(1, min(length, len(shown) - at + 1)))
