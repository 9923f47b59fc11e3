"""Poll for a condition with a generous deadline instead of a fixed sleep."""

import asyncio
import inspect
import time

_LONGEST_PAUSE_S = 0.5


def eventually(look, passes=bool, within_s=60.0):
    """Poll `look` until its result passes, and return it. On timeout, fail with the last result.

    The pause grows with the wait, and with the cost of a look, so that a command which runs in it leaves the
    CPU to the programs that the test waits for.
    """
    began_at = looked_at = time.monotonic()
    while not passes(seen := look()):
        now = time.monotonic()
        assert now < began_at + within_s, f"not in {within_s} s; the last look was {seen!r}"
        time.sleep(min(_LONGEST_PAUSE_S, max(0.01, now - looked_at, (now - began_at) / 20)))
        looked_at = time.monotonic()
    return seen


async def soon(look, what="the condition", within_s=20.0, *, passes=bool):
    """`eventually` for a coroutine. `look` may be async. It follows the loop's clock, which may be virtual."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    while True:
        seen = look()
        is_request = inspect.iscoroutine(seen)
        if is_request:
            seen = await seen
        if passes(seen):
            return seen
        assert loop.time() < deadline, f"not in {within_s} s: {what}; the last look was {seen!r}"
        await asyncio.sleep(0.05 if is_request else 0.002)


async def becomes(look, expected, within_s=150.0):
    """Wait until `look` returns `expected`, for as long as a grid's leases and gossip may take."""
    await soon(look, repr(expected), within_s, passes=lambda seen: seen == expected)
