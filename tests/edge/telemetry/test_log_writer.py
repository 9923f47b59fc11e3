"""Log batching, ordering and counted drops."""

import asyncio
import io
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import pytest

from edge.telemetry.log_writer import LogWriter
from grid.telemetry.metrics import Counter
from tests.kit.eventually import soon


@dataclass
class Said:
    """A preformatted log line; None simulates a formatting failure."""

    text: str | None

    def line(self) -> str:
        if self.text is None:
            raise ValueError("no line")
        return self.text


async def test_lines_are_written_in_order() -> None:
    output = io.BytesIO()
    made = LogWriter(output, Counter("dropped_total", ""))
    running = asyncio.ensure_future(made.run())
    for n in range(100):
        made.take(Said(f"{n}\n"))
    await soon(lambda: output.getvalue().count(b"\n") == 100, "written")
    running.cancel()
    await asyncio.wait([running])
    made.take(Said("last\n"))
    made.finish()
    assert output.getvalue().split() == [b"%d" % n for n in range(100)] + [b"last"]


def test_dropped_lines_are_counted() -> None:
    dropped = Counter("dropped_total", "")
    made = LogWriter(io.BytesIO(), dropped)
    large = Said("x" * (1 << 20))
    for _ in range(64):  # one formatting batch
        made.take(large)
    assert dropped.value() == 64 - 8
    made.finish()
    made.take(large)
    made.finish()
    assert dropped.value() == 64 - 8


def test_a_formatting_failure_loses_only_its_line(caplog: pytest.LogCaptureFixture) -> None:
    output = io.BytesIO()
    made = LogWriter(output, Counter("dropped_total", ""))
    for each in (Said("first\n"), Said(None), Said("last\n")):
        made.take(each)
    made.finish()
    assert output.getvalue() == b"first\nlast\n"
    assert "could not be made" in caplog.text


def test_a_closed_output_does_not_stop_the_process() -> None:
    closed = io.BytesIO()
    made = LogWriter(closed, Counter("dropped_total", ""))
    made.take(Said("x\n"))
    closed.close()
    made.finish()


def test_lines_lost_to_a_full_disk_are_counted() -> None:
    dropped = Counter("dropped_total", "")
    with Path("/dev/full").open("wb", buffering=0) as full:
        made = LogWriter(full, dropped)
        made.take(Said("x\n"))
        made.write("y\n")
        made.finish()
    assert dropped.value() == 2


async def test_process_logs_do_not_block_on_the_reader() -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with suppress(BlockingIOError):
        while os.write(writer, b"." * 65536):
            pass
    os.set_blocking(writer, True)
    dropped = Counter("dropped_total", "")
    with os.fdopen(writer, "wb", buffering=0) as output, os.fdopen(reader, "rb") as late:
        made = LogWriter(output, dropped)
        running = asyncio.ensure_future(made.run())
        for n in range(10_100):
            made.write(f"{n}\n")
        assert dropped.value() == 100
        written = await asyncio.to_thread(_until, late, b"9999\n")
        assert written.lstrip(b".").split() == [b"%d" % n for n in range(10_000)]
        running.cancel()
        await asyncio.wait([running])


def _until(reader: BinaryIO, end: bytes) -> bytes:
    read = b""
    while not read.endswith(end):
        read += reader.readline()
    return read
