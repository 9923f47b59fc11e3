"""A file watcher ends with its task, and not at its next timeout."""

import asyncio

from edge.folder_watch import watch_folders


async def test_a_cancelled_watcher_does_not_wait_for_its_timeout(tmp_path):
    async def watch():
        async for _ in watch_folders(tmp_path, rust_timeout=90_000):
            pass

    async with asyncio.TaskGroup() as group:
        task = group.create_task(watch())
        await asyncio.to_thread(lambda: None)  # lets the watcher start its own thread
        task.cancel()
        await asyncio.wait([task], timeout=60)
        assert task.cancelled()
