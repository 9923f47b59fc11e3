"""Expand `repeat` in the file of a template step, over a list among the cluster's properties.

Such a file is text until it is rendered, so an entry is recognised by its first line, `- repeat: NAME in
PATH`, and ends with its indentation. A path that does not resolve is left as a template, which then fails
like any other.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from forge.spec.expression import TemplateSyntaxError, UndefinedPath, Unknown, as_text, look_up
from forge.spec.files import MAX_TEMPLATE_BYTES
from forge.spec.parser.events import MAX_DEPTH
from forge.spec.reuse.syntax import REPEAT, fill

_HEAD = re.compile(rf"^( *)- +repeat: +{REPEAT}(?: +#.*| *)\r?\n", re.MULTILINE)
_VALUE = re.compile(r"\A( +)value: +(?=.*\n?\s*\Z)")

type Variables = Mapping[str, list[str]]
"""A mapping from each `repeat` variable to the template path of its current item.

For example, `zone` may map to the words of `cluster.properties.zones.0`.
"""


def pieces(text: str, scope: Mapping[str, object]) -> list[tuple[int, str]]:
    """Expand the `repeat` entries of a template file, and return the text in pieces.

    Each piece is (number of lines above its source in the file, text). Raises TemplateSyntaxError if the
    text grows too large.
    """
    return list(_Expander(scope).pieces(text, 0, {})) if "repeat:" in text else [(0, text)]


@dataclass(slots=True)
class _Expander:
    scope: Mapping[str, object]
    size: int = 0

    def pieces(self, text: str, line: int, variables: Variables, depth: int = 0) -> Iterator[tuple[int, str]]:
        self._spend(text, depth)
        done = 0
        for head in _HEAD.finditer(text):
            words = _absolute(head[3].split("."), variables)
            if head.start() < done or words[0] not in ("cluster", "item"):
                continue
            yield line, self._fill(text[done : head.start()], variables)
            line += text.count("\n", done, head.start())
            after = re.compile(rf"^ {{0,{len(head[1])}}}[^\s#]", re.MULTILINE).search(text, head.end())
            done = after.start() if after else len(text)
            body = _VALUE.sub(r"\1", text[head.end() : done]).removesuffix("\n") + "\n"
            items = self._find(words)
            if isinstance(items, (list, tuple)):
                for index in range(len(items)):
                    yield line, f"{head[1]}-\n"
                    yield from self.pieces(
                        body, line + 1, {**variables, head[2]: [*words, str(index)]}, depth + 1
                    )
            elif items is not Unknown.LATER:
                yield line, _template(words if items is None else [*words, "0"])
            line += text.count("\n", head.start(), done)
        yield line, self._fill(text[done:], variables)

    def _fill(self, text: str, variables: Variables) -> str:
        def value(words: list[str]) -> str:
            path = _absolute(words, variables)
            found = self._find(path)
            if not isinstance(found, (str, int, float)) or "{{" in str(found):
                return _template(path)
            self._spend(str(found))
            return as_text(found)

        return fill(text, variables, value) if variables else text

    def _find(self, words: list[str]) -> object:
        try:
            return look_up(tuple(words), self.scope)
        except UndefinedPath:
            return None

    def _spend(self, text: str, depth: int = 0) -> None:
        self.size += len(text)
        # The size includes the template's own text, so the limit is twice that of a template file.
        if self.size > 2 * MAX_TEMPLATE_BYTES or depth > MAX_DEPTH:
            raise TemplateSyntaxError("its repeats make it too large", 0)


def _absolute(words: list[str], variables: Variables) -> list[str]:
    return [*variables.get(words[0], words[:1]), *words[1:]]


def _template(words: list[str]) -> str:
    return f"{{{{ {'.'.join(words)} }}}}"
