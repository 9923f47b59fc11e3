"""How many of their seeds and repetitions the long tests play."""

import math
import os


def some_of(repeats):
    """Return the first PRAXIS_TEST_REPEAT_PERCENT of them, and at least one. The nightly job plays all."""
    percent = os.environ.get("PRAXIS_TEST_REPEAT_PERCENT") or "10"
    if not percent.isdecimal() or not 1 <= int(percent) <= 100:
        raise ValueError(f"PRAXIS_TEST_REPEAT_PERCENT must be from 1 to 100, and is {percent!r}")
    return repeats[: math.ceil(len(repeats) * int(percent) / 100)]
