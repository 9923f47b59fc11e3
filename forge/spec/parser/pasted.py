"""Detect Markdown fences and non-breaking spaces that were pasted into YAML.

The parser's own errors would not point to them.
"""

import re

from forge.errors import Place
from forge.spec.parser.text import lines_of
from forge.spec.problems import Problem, Severity

_FENCE = re.compile(r"```|~~~")
_HARD_SPACE = re.compile(r" *(?:- +)*(?:-|[\w.-]+:)? *([\u00a0\u2007\u202f])")
"""Matches a non-breaking space in the indentation, or after a dash or a key."""


def paste_problem(text: str, file: str, error_lines: set[int] | None = None) -> Problem | None:
    """Return a problem for a Markdown fence or a non-breaking space pasted into YAML, or None.

    *error_lines* are the lines of the file's errors, if it parsed. A block scalar may rightly hold a
    non-breaking space, so in a parsed file such a space counts only on or next to a line with an error.
    """
    for number, line in enumerate(lines_of(text), 1):
        if _FENCE.match(line):
            message = "this line is a Markdown code fence, not YAML"
            help_ = "keep only the lines between the fences"
            return Problem("FG0101", Severity.ERROR, message, Place(file, number, 1), help=help_)
        space = _HARD_SPACE.match(line)
        is_near = error_lines is None or not error_lines.isdisjoint((number - 1, number, number + 1))
        if space and is_near:
            message = f"a non-breaking space (U+{ord(space[1]):04X}) stands where YAML needs a space"
            help_ = "replace each one in the file with an ordinary space"
            return Problem("FG0101", Severity.ERROR, message, Place(file, number, space.end()), help=help_)
    return None
