"""An event loop whose clock jumps ahead whenever nothing is ready, so that minutes pass in a moment.

Loopback sockets work as usual, because Linux delivers their data during the send. Servers must run on the
loop: the clock does not wait for a thread.
"""

import asyncio
import selectors

_STEP_S = 0.05


class _SkippingSelector(selectors.DefaultSelector):
    now = 0.0

    def select(self, timeout=None):
        ready = super().select(0)
        self.now += 1e-6 if ready or timeout == 0 else min(timeout or _STEP_S, _STEP_S)
        return ready


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        super().__init__(_SkippingSelector())

    def time(self):
        return self._selector.now

    def run_in_executor(self, _executor, function, *arguments):
        """Run inline, or the clock would race ahead of the thread."""

        async def call():
            return function(*arguments)

        return self.create_task(call())
