"""The error type and the size limit for expanding `include`, `repeat` and `extends`."""

from dataclasses import dataclass

from forge.spec.parser.compose import MAX_NODES
from forge.spec.parser.events import MAX_DEPTH
from forge.spec.parser.nodes import Span

_CHARACTERS_PER_VALUE = 64


class ReuseError(Exception):
    """An error at *span* while expanding `include`, `repeat` or `extends`.

    `shown` is a harmless text that is printed in place of the source line, because it is not yet known which
    values of that line are secret.
    """

    def __init__(self, code: str, message: str, span: Span, help_: str = "", shown: str = "") -> None:
        super().__init__(message)
        self.code, self.message, self.span, self.help, self.shown = code, message, span, help_, shown


@dataclass(slots=True)
class Budget:
    """A limit on the size of an expanded configuration: the number of values still allowed.

    Long text counts as several values.
    """

    left: int = MAX_NODES

    def spend(self, span: Span, values: int = 1, *, text: str = "", depth: int = 0) -> None:
        self.left -= values + len(text) // _CHARACTERS_PER_VALUE
        if self.left < 0:
            message = f"the configuration expands to more than {MAX_NODES:,} values"
            raise ReuseError("FG0155", message, span, "shorten the lists, or split the environment")
        if depth > MAX_DEPTH:
            raise ReuseError("FG0155", f"the configuration expands to more than {MAX_DEPTH} levels", span)
