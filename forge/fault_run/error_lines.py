"""Choose the log lines that explain why a service did not recover from a fault. No I/O.

Most runtimes print an error as one unindented line, and indent its stack and its details. Python puts that
line after the stack, and Go and Node leave a few other lines unindented.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from praxis_frozen import Frozen

_LINES_SHOWN = 3
_LONGEST_LINE = 300
_ERROR = re.compile(
    r"error|exception|fatal|panic|\bcrit|\bemerg|\bfail|refused|timed out|cannot|could not|unable to"
    r"|broken pipe|\bECONN|reset by peer|connection (is |was |already )?(closed|lost)"
    r"|(?-i:\b(ERR|NOGROUP|NOSCRIPT)\b)",
    re.IGNORECASE,
)
_ZERO_COUNTER = re.compile(
    r"(error|exception|fail)\w{0,20}(=|[\"']: ?)(0|0\.0+|null|nil|none|false)(?![\w.:-])"
    r"|(errors|exceptions|failures|failed): 0(?=$|[,;)]| +\w+[:=])"
    r"|(?<![\w.:-])0 (errors|exceptions|failures)\b|, 0 failed\b",
    re.IGNORECASE,
)
"""A statistic such as `errors=0`, unlike the errors `worker 0 failed` and `read failed: 0 bytes`."""
_CONNECTION_ERROR = re.compile(
    r"connect.{0,40}(error|refused|reset|closed|lost|abort|timed out|fail)|(closed|lost) .{0,10}connection"
    r"|(error.{0,20}|cannot|can't|could not|unable to|failed to) (re)?connect|broken pipe"
    r"|\bE(CONN|PIPE|NOTFOUND)|name or service not known|name resolution|no such host",
    re.IGNORECASE,
)
_THROWN = re.compile(r"panic: |Exception in thread \"|([\w$]+\.)*[\w$]*(Error|Exception)( \[\w+\])?(:|$)")
"""The start of the line with which Go, Java or Node prints an exception."""
_COLOUR = re.compile(r"\x1b\[[\d;]*m")
_PYTHON_STACK = "Traceback (most recent call last):"
_PYTHON_CHAIN = ("During handling of the above exception", "The above exception was the direct cause")
_JAVA_CAUSE = "Caused by: "
_GO_FRAME_FILE = re.compile(r"\t.*\.go:\d+")
_NODE_NOISE = re.compile(r"Emitted 'error' event|(/|file:|node:)\S+:\d+$")
_CARETS = re.compile(r"\s*\^+$")
_HEADING_LINES = 3
"""An error line this close above an exception only announces it, as Flask's "Exception on /" does."""


class ServiceLog(Frozen):
    """What one service has logged since a fault began, with secrets masked.

    Attributes:
        restored_at: The index of the first line after the fault's restore.
        times: The Unix time of each line.
    """

    lines: Sequence[str]
    restored_at: int = 0
    times: Sequence[float] = ()


class _Error(Frozen):
    """An error in a log. Its `lines` are its message and, for Java, the root cause."""

    index: int
    lines: tuple[str, ...]
    is_exception: bool


def error_lines(
    logs: Mapping[str, ServiceLog], exited: Collection[str], unhealthy: Collection[str], target: str = ""
) -> list[str]:
    """Return the lines that explain a broken system, each prefixed with its service's name.

    Only the services that have exited or are unhealthy are quoted. If there is none, any service may be the
    cause. The fault's *target* is then left out, because it logs the fault itself and its own start.
    """
    failing = {*exited, *unhealthy}
    found = []
    for service in sorted(failing or logs.keys() - {target}):
        log = logs.get(service, ServiceLog(()))
        lines = _last_words(log) if service in exited else _first_error(log)
        found += [f"{service} | {line[:_LONGEST_LINE]}" for line in lines]
    if not found and not failing and target in logs:
        return error_lines(logs, (), [target])
    return found


def last_error(
    logs: Mapping[str, ServiceLog], names: Sequence[str], counts: Callable[[str, str], bool] = lambda *_: True
) -> list[str]:
    """Return the last error of the first of these services that has logged one, prefixed with its name.

    Args:
        counts: Whether an error matters, given the service's name and the message.
    """
    for name in names:
        logged = _errors(logs[name].lines if name in logs else ())
        if errors := [error for error in logged if counts(name, error.lines[0])]:
            return [f"{name} | {line[:_LONGEST_LINE]}" for line in errors[-1].lines]
    return []


def closing_connection_error(logs: Mapping[str, ServiceLog], names: Sequence[str]) -> list[str]:
    """Return the last line of the first of these logs that ends with a connection error, with its name."""
    for name in names:
        lines = [line for _, line in _unindented(logs[name].lines if name in logs else ())]
        if lines and _CONNECTION_ERROR.search(lines[-1]):
            return [f"{name} | {lines[-1][:_LONGEST_LINE]}"]
    return []


def timed_errors(log: ServiceLog) -> list[tuple[float, str]]:
    """Return the Unix time and the message of each error in a log."""
    return [(log.times[error.index], error.lines[0]) for error in _errors(log.lines)]


def erring_services(logs: Mapping[str, ServiceLog]) -> list[str]:
    """Return the services that have logged an error since the restore."""
    return [name for name, log in logs.items() if _errors(log.lines[log.restored_at :])]


def _last_words(log: ServiceLog) -> Sequence[str]:
    """Return the last error of a service that has exited, or its last lines if none looks like one."""
    errors = _errors(log.lines)
    written = [_COLOUR.sub("", line).strip() for line in log.lines if line.strip()]
    if not errors:
        return written[-_LINES_SHOWN:]
    last = errors[-1]
    if last.is_exception:
        return last.lines
    # A supervisor such as gunicorn or npm adds lines of its own after the exception that ended its child.
    exceptions = [error for error in errors if error.is_exception]
    before = exceptions[-1].lines if exceptions else ()
    # A program may end with a message in words of its own, which is then its last line.
    last_line = [] if before or log.lines[-1][:1].isspace() else written[-1:]
    return list(dict.fromkeys([*before, *last.lines, *last_line]))


def _first_error(log: ServiceLog) -> Sequence[str]:
    """Return a running service's first error after the restore.

    Errors during the fault are expected, and so mislead. The last of them is shown only if the service has
    logged none since, as when its only worker thread has died.
    """
    errors = _errors(log.lines)
    later = [error for error in errors if error.index >= log.restored_at]
    if later:
        return later[0].lines
    return errors[-1].lines if errors else ()


def _errors(raw: Sequence[str]) -> list[_Error]:
    """Find the errors in a log, oldest first. A chain of exceptions counts as one."""
    errors: list[_Error] = []
    stack_index = None
    is_chained = False
    for index, line in _unindented(raw):
        if line.endswith(_PYTHON_STACK):
            stack_index = index
        elif line.startswith(_PYTHON_CHAIN):
            is_chained = bool(errors)
        elif line.startswith(_JAVA_CAUSE) and errors:
            errors[-1] = _Error(errors[-1].index, (errors[-1].lines[0], line), is_exception=True)
        elif stack_index is not None or _THROWN.match(line):
            began = index if stack_index is None else stack_index
            if is_chained or (errors and _announces(errors[-1], began)):
                began = errors.pop().index
            errors.append(_Error(began, (line,), is_exception=True))
            stack_index = None
            is_chained = False
        elif _ERROR.search(line) and _ERROR.search(_ZERO_COUNTER.sub("", line)):
            errors.append(_Error(index, (line,), is_exception=False))
    return errors


def _announces(error: _Error, exception_index: int) -> bool:
    return not error.is_exception and exception_index - error.index <= _HEADING_LINES


def _unindented(raw: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the index and the text of each line that is not part of a stack or of quoted source code."""
    lines = [_COLOUR.sub("", line).rstrip() for line in raw]
    for index, line in enumerate(lines):
        following = lines[index + 1] if index + 1 < len(lines) else ""
        is_code = _CARETS.match(following) is not None or _GO_FRAME_FILE.match(following) is not None
        if line and not line[0].isspace() and not is_code and not _NODE_NOISE.match(line):
            yield index, line
