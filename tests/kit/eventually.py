"""Poll for a condition with a generous deadline instead of a fixed sleep."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


async def eventually(holds: Callable[[], bool], what: str, within_s: float = 20.0) -> None:
    """Wait until *holds()* is true; on timeout, fail with the message *what*."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    while not holds():
        assert loop.time() < deadline, f"not in {within_s} s: {what}"
        await asyncio.sleep(0.002)
