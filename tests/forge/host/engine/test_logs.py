"""Parsing timestamped log lines, and resuming a log without loss or repetition."""

import pytest

from forge.host.engine.log_entries import LogParser, in_time_order
from forge.host.engine.logs import LogCursor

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
        pytest.param(
            b"x" * 16383 + "\ufffd".encode() + STAMP + b"y\n",
            "x" * 16383 + "\ufffdy",
            id="cut in a character",
        ),
        pytest.param(b"at " + STAMP + b"\n", "at " + STAMP.decode(), id="the program's own timestamp"),
    ],
)
def test_text(line, text):
    assert LogParser().parse("stderr", [STAMP + line] * 2) == [(1796030542306082582, "stderr", text)] * 2


@pytest.mark.parametrize(
    ("stamp", "time_ns"),
    [(b"2026-11-30T09:22:22Z ", 1796030542 * SECOND), (b"2026-11-30T10:22:22.5+01:00 ", 1796030542500000000)],
)
def test_timestamps(stamp, time_ns):
    assert LogParser().parse("stdout", [stamp])[0][0] == time_ns


def test_podman_chunks_are_joined_and_the_programs_timestamps_kept():
    own = b"2026-11-30T09:22:22.306000000Z expires 2027-01-01T00:00:00Z "
    line = STAMP + own + b"a" + b"2026-11-30T09:22:22.400000000Z b\n"
    assert LogParser(podman=True).parse("stdout", [line])[0][2] == f"{own.decode()}ab"


def test_a_client_message_is_not_a_log_entry():
    assert LogParser().parse("stderr", [b"Error response from daemon: No such container\n"]) == []


def entry(second, text, stream="stdout"):
    return (int(second * SECOND), stream, text)


def test_resuming_delivers_only_new_entries():
    cursor = LogCursor()
    first = [entry(1, "one"), entry(2.5, "two"), entry(2.5, "two")]
    assert list(cursor.advance(first)) == first
    assert cursor.resume_ns == 1.5 * SECOND
    new = [entry(2.4, "late", "stderr"), entry(3, "three")]
    assert list(cursor.advance(first[1:] + new)) == new


def test_nothing_before_the_floor_is_delivered():
    cursor = LogCursor(2 * SECOND)
    assert cursor.resume_ns == 2 * SECOND
    assert list(cursor.advance([entry(1.9, "before"), entry(2, "from")])) == [entry(2, "from")]


def test_a_follower_resumes_before_its_last_line_even_if_that_is_the_floor():
    cursor = LogCursor(2 * SECOND)
    assert list(cursor.advance([entry(2, "tail")])) == [entry(2, "tail")]
    assert cursor.resume_ns < 2 * SECOND
    again = [entry(1.5, "before", "stderr"), entry(2, "tail"), entry(3, "new")]
    assert list(cursor.advance(again)) == [entry(3, "new")]


@pytest.mark.parametrize(
    ("started_s", "now_s", "texts"),
    [
        pytest.param(1, 9, ["half", "next"], id="the first line after a restart"),
        pytest.param(-1, 9, ["half2026-11-30T09:22:24.000000000Z next"], id="in the present run"),
        pytest.param(1, 1, ["half2026-11-30T09:22:24.000000000Z next"], id="a time in the future"),
    ],
)
def test_a_later_timestamp_inside_a_line(started_s, now_s, texts):
    parser = LogParser(started_ns=(1796030542 + started_s) * SECOND, now_ns=(1796030542 + now_s) * SECOND)
    entries = parser.parse("stdout", [STAMP + b"half2026-11-30T09:22:24.000000000Z next\n"])
    assert [text for _, _, text in entries] == texts


def test_the_two_streams_are_merged_without_reading_to_the_end():
    batches = iter([[(time, "stdout", "") for time in times] for times in ([1, 4], [5, 2, 3], [6])])
    first = next(filter(None, in_time_order(batches)))
    assert [time for time, _, _ in first] == [1, 2, 3, 4]
    assert list(batches) == [[(6, "stdout", "")]]
