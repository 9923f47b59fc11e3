"""Format service log lines and parse `--since`."""

import json
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

from forge import durations
from forge.errors import UsageError
from forge.plan.interfaces.host import LogLine
from forge.render.style import Style, service_colour
from praxis_frozen import Frozen


class LogStyle(Frozen):
    """The layout of log lines. `width` is the length of the longest service name."""

    width: int
    timestamps: bool = False
    prefix: bool = True


def log_line(line: LogLine, layout: LogStyle, style: Style) -> str:
    """Format a log line with an optional coloured service prefix and timestamp."""
    parts = []
    if layout.prefix:
        parts.append(style.paint(f"{line.service:<{layout.width}} |", service_colour(line.service)))
    if layout.timestamps:
        parts.append(style.paint(timestamp(line.at), "dim"))
    return " ".join([*parts, line.text])


class LogFormatter:
    """Formats a stream of log lines like `log_line`, and caches each service's prefix.

    A service with a longer name than the earlier ones widens the prefix from then on.
    """

    def __init__(self, layout: LogStyle, style: Style) -> None:
        self._layout = layout
        self._style = style
        self._prefixes: dict[str, str] = {}

    def line(self, line: LogLine) -> str:
        prefix = self._prefixes.get(line.service)
        if prefix is not None:
            return prefix + line.text
        if len(line.service) > self._layout.width:
            self._layout = replace(self._layout, width=len(line.service))
            self._prefixes.clear()
        if not self._layout.timestamps:
            self._prefixes[line.service] = log_line(replace(line, text=""), self._layout, self._style)
        return log_line(line, self._layout, self._style)


def log_json(line: LogLine) -> str:
    """Format a log line as a JSON object."""
    document = {
        "service": line.service,
        "time": timestamp(line.at),
        "stream": line.stream,
        "run": line.run,
        "text": line.text,
    }
    return json.dumps(document, ensure_ascii=False)


def timestamp(at: float) -> str:
    """Format a Unix time as RFC 3339 in UTC, to the millisecond."""
    return datetime.fromtimestamp(at, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_since(text: str, now: float) -> float:
    """Parse a duration before *now*, or an RFC 3339 time, into Unix seconds. Raises UsageError."""
    with suppress(ValueError):
        return now - durations.seconds(text)
    try:
        instant = datetime.fromisoformat(text)
    except ValueError as error:
        raise UsageError(
            "FG0412",
            f"--since {text!r} is not a duration or a timestamp",
            hint="write 10s, 5m, 2h, 1d, or 2026-01-31T12:00:00Z",
            changed=False,
        ) from error
    return (instant if instant.tzinfo else instant.replace(tzinfo=UTC)).timestamp()
