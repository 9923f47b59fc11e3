"""Choose the log lines that explain why a lab did not recover from a fault. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

_LINES_SHOWN = 3
_LONGEST_LINE = 300
_ERROR = re.compile(
    r"error|exception|fatal|panic|\bcrit|\bemerg|\bfail|refused|timed out|cannot|could not|unable to"
    r"|broken pipe|\bECONN",
    re.IGNORECASE,
)
_STACK_FRAME = re.compile(r"\s+(File |at |raise |except |from )")


def last_errors(logs: Mapping[str, Sequence[str]], down: Collection[str]) -> list[str]:
    """Return the last error lines of the failing services' logs, each prefixed with its service's name.

    If no service is down, the logs of all services are searched. For a service that is down, its last log
    line is included even if that does not look like an error.

    Args:
        logs: What each service has logged since the fault began. The lines are masked already.
        down: The services that have exited or are unhealthy. If there is none, requests fail although every
            service runs, and any service that has logged an error may be the cause.
    """
    found = []
    for service in sorted(down or logs):
        lines = [line for line in logs.get(service, ()) if line.strip()]
        errors = [line for line in lines if _ERROR.search(line) and not _STACK_FRAME.match(line)]
        # A program may end with a message in words of its own, which is then its last line.
        chosen = [*errors, *lines[-1:]] if down else errors
        if down and not errors:
            chosen = lines
        found += [f"{service} | {line.strip()[:_LONGEST_LINE]}" for line in _last_distinct(chosen)]
    return found


def _last_distinct(lines: Sequence[str]) -> list[str]:
    """Return the last three distinct log lines. Lines that differ only in their digits count as the same.

    A server logs the same error for each request, and only its timestamps and ids differ.
    """
    newest_first: dict[str, str] = {}
    for line in reversed(lines):
        newest_first.setdefault(re.sub(r"\d+", "", line), line)
    return list(reversed(newest_first.values()))[-_LINES_SHOWN:]
