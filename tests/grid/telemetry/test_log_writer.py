"""Logging does not block when the reader stalls."""

import os
from io import FileIO

from grid.telemetry.log_writer import BackgroundLogWriter
from tests.kit.eventually import soon


async def test_a_stalled_reader_drops_lines_without_blocking() -> None:
    reader, writer = os.pipe()
    with FileIO(reader, "rb") as read, FileIO(writer, "wb") as output:
        dropped = []
        aside = BackgroundLogWriter(output, 10, dropped.append)
        for _ in range(100):
            aside.write("x" * 4095 + "\n")
        assert sum(dropped) >= 60, "a pipe holds 16 of them, and 10 wait"

        def comes_through() -> bool:
            aside.write("last\n")
            return b"last\n" in (read.read(65536) or b"")

        await soon(comes_through, "it is heard again")
        assert aside.drain()


def test_a_broken_stream_does_not_stop_the_process() -> None:
    with FileIO("/dev/full", "wb") as output:
        dropped = []
        aside = BackgroundLogWriter(output, on_drop=dropped.append)
        aside.write("a\n")
        assert aside.drain()
        assert dropped == [1]
