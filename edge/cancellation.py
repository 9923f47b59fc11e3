"""A stop event for watchfiles, which ends a file watcher as soon as its asyncio task is cancelled."""

import asyncio


class TaskCancelled(asyncio.Event):
    """An event that also counts as set once the task that created it is being cancelled.

    watchfiles waits in a thread, and a cancelled task waits for that thread. Without this as its
    `stop_event`, each shutdown would last until the watcher's next timeout.
    """

    def __init__(self) -> None:
        super().__init__()
        self._task = asyncio.current_task()

    def is_set(self) -> bool:
        return super().is_set() or (self._task is not None and self._task.cancelling() > 0)
