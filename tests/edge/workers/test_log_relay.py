"""Lines from several pipes reach the output whole."""

import os
import random

from edge.workers.log_relay import LogRelay


class ShortWrites:
    def __init__(self) -> None:
        self.written = bytearray()

    def write(self, data: memoryview) -> int:
        self.written += data[:1000]
        return len(data[:1000])


def test_lines_written_in_pieces_never_interleave_and_an_unfinished_one_is_dropped() -> None:
    output, chance = ShortWrites(), random.Random(1)
    relay, left = LogRelay(output), {}
    for letter in (b"a", b"b", b"c"):
        read, write = os.pipe()
        relay.follow(read)
        left[write] = (letter * 9000 + b"\n") * 30 + b"killed here"
    while left:
        pipe = chance.choice(list(left))
        left[pipe] = left[pipe][os.write(pipe, left[pipe][: chance.randint(1, 7000)]) :]
        if not left[pipe]:
            del left[pipe]
            os.close(pipe)
    relay.finish()
    assert sorted(output.written.splitlines()) == [c * 9000 for c in (b"a", b"b", b"c") for _ in range(30)]


def test_lines_for_a_closed_output_are_counted() -> None:
    with open(os.devnull, "wb", buffering=0) as closed:  # noqa: PTH123
        relay = LogRelay(closed)
    relay.write(memoryview(b"one\ntwo\n"))
    assert relay.dropped == 2
