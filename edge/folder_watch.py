"""Wait for changes in folders without blocking the event loop."""

import asyncio
import threading
from collections.abc import AsyncGenerator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from watchfiles import watch


async def watch_folders(*folders: Path, **options: Any) -> AsyncGenerator[bool]:
    """Yield True after each change in *folders*, and False after each timeout.

    Raises OSError or RuntimeError. *options* are those of `watchfiles.watch`, whose `awatch` would add anyio
    and a tenth to the gateway's start. Use `aclosing`, or a cancellation leaves the inotify handle open.
    """
    stop = threading.Event()
    changes = watch(
        *folders,
        recursive=False,
        yield_on_timeout=True,
        stop_event=stop,
        watch_filter=None,  # an event that is filtered out would postpone the timeout
        **options,
    )
    loop = asyncio.get_running_loop()
    thread = ThreadPoolExecutor(1, "folder-watch")
    try:
        while True:
            yield bool(await loop.run_in_executor(thread, next, changes, None))
    finally:
        stop.set()
        closed = loop.run_in_executor(thread, changes.close)
        thread.shutdown(wait=False)
        await asyncio.shield(closed)
