"""Parsing timestamped log lines, and resuming a log without loss or repetition."""

import pytest

from forge.host.engine.logs import LogCursor, LogEntry, parse_entry

STAMP = b"2026-11-30T09:22:22.306082582Z "
SECOND = 10**9


@pytest.mark.parametrize(
    ("line", "text"),
    [
        pytest.param(b"err \xc3\xbc\n", "err ü", id="UTF-8"),
        pytest.param(b"\n", "", id="empty"),
        pytest.param(b"half", "half", id="no newline"),
        pytest.param(b"\xff\n", "�", id="not UTF-8"),
        pytest.param((b"x" * 16384 + STAMP) * 2 + b"y\n", "x" * 32768 + "y", id="in chunks"),
        pytest.param(b"at " + STAMP + b"\n", "at " + STAMP.decode(), id="the program's own timestamp"),
    ],
)
def test_text(line, text):
    assert parse_entry("stderr", STAMP + line) == (1796030542306082582, "stderr", text)


@pytest.mark.parametrize(
    ("stamp", "time_ns"),
    [(b"2026-11-30T09:22:22Z ", 1796030542 * SECOND), (b"2026-11-30T10:22:22.5+01:00 ", 1796030542500000000)],
)
def test_timestamps(stamp, time_ns):
    assert parse_entry("stdout", stamp).time_ns == time_ns


def test_podman_chunks_are_joined_and_the_programs_timestamps_kept():
    own = b"2026-11-30T09:22:22.306000000Z expires 2027-01-01T00:00:00Z "
    line = STAMP + own + b"a" + b"2026-11-30T09:22:22.400000000Z b\n"
    assert parse_entry("stdout", line, podman=True).text == f"{own.decode()}ab"


def test_a_client_message_is_not_a_log_entry():
    assert parse_entry("stderr", b"Error response from daemon: No such container\n") is None


def entry(second, text, stream="stdout"):
    return LogEntry(int(second * SECOND), stream, text)


def test_resuming_delivers_only_new_entries():
    cursor = LogCursor()
    first = [entry(1, "one"), entry(2.5, "two"), entry(2.5, "two")]
    assert list(cursor.advance(first)) == first
    assert cursor.resume_ns == 1.5 * SECOND
    new = [entry(2.4, "late", "stderr"), entry(3, "three")]
    assert list(cursor.advance(first[1:] + new)) == new


def test_nothing_before_the_floor_is_delivered():
    cursor = LogCursor(2 * SECOND)
    assert list(cursor.advance([entry(1.9, "before"), entry(2, "from")])) == [entry(2, "from")]
    assert cursor.resume_ns == 2 * SECOND
