"""Tell the user that a command is waiting for an engine that has not answered yet."""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

_PATIENCE_S = 4.0
_saying = threading.Lock()


@contextmanager
def announced(runtime: str, endpoint: str) -> Iterator[None]:
    """Log a warning if the block takes long. A process logs it once for each engine."""

    def say() -> None:
        with _saying:
            _say_once(runtime, endpoint)

    timer = threading.Timer(_PATIENCE_S, say)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


@cache
def _say_once(runtime: str, endpoint: str) -> None:
    logging.getLogger("forge").warning(
        "waiting for %s at %s, which does not answer", runtime.title(), endpoint
    )
