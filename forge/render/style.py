"""ANSI colours and duration formatting."""

from collections.abc import Mapping
from typing import Final

from praxis_frozen import Frozen

_CODES: Final = {
    "bold": "1",
    "dim": "2",
    "red": "31",
    "green": "32",
    "yellow": "33",
    "blue": "34",
    "magenta": "35",
    "cyan": "36",
}


class Style(Frozen):
    """Applies ANSI colours if `coloured` is set."""

    coloured: bool = False

    def paint(self, text: str, *names: str) -> str:
        """Wrap *text* in the named styles, unless colour is off."""
        if not (self.coloured and names and text):
            return text
        return f"\033[{';'.join(_CODES[name] for name in names)}m{text}\033[0m"


def wants_colour(env: Mapping[str, str], *, is_terminal: bool) -> bool:
    """Whether to use colour: NO_COLOR decides first, then FORCE_COLOR, then the terminal.

    Any non-empty value of those variables counts.
    """
    if env.get("NO_COLOR"):
        return False
    if env.get("FORCE_COLOR"):
        return True
    return is_terminal and env.get("TERM") != "dumb"


SERVICE_COLOURS: Final = ("cyan", "green", "magenta", "blue", "bold")
"""The colours of log prefixes. Red and yellow are reserved for errors and warnings."""


def service_colour(name: str) -> str:
    """Return the colour of a service's log prefix. It depends only on the name, so it never changes."""
    return SERVICE_COLOURS[sum(name.encode()) % len(SERVICE_COLOURS)]


def seconds(value: float) -> str:
    """Format a duration as `0.24 s`, `12.3 s` or `4 min 05 s`."""
    if value < 10:
        return f"{value:.2f} s"
    if value < 60:
        return f"{value:.1f} s"
    minutes, rest = divmod(round(value), 60)
    return f"{minutes} min {rest:02d} s"
