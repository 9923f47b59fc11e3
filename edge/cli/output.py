"""Write the output of the `praxis-edge` commands to stdout."""

import sys
from collections.abc import Iterable

from grid.telemetry.log_writer import raw_stdout


def print_text(text: str) -> int:
    return print_pieces([text])


def print_pieces(pieces: Iterable[str]) -> int:
    """Write *pieces* to stdout, and return the exit code: 1 if the write fails, and otherwise 0.

    A closed pipe, as after `| head`, is not a failure.
    """
    output = raw_stdout()
    for piece in pieces:
        left = memoryview(piece.encode())
        try:
            while left:
                left = left[output.write(left) or 0 :]
        except BrokenPipeError:
            return 0
        except OSError as error:
            sys.stderr.write(f"praxis-edge: cannot write to standard output: {error.strerror}\n")
            return 1
    return 0
