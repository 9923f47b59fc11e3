"""Notice a forgotten `await` inside a test's function, which then succeeds without sending anything.

Python's only sign of it is a RuntimeWarning, at the moment when the function drops the coroutine.
"""

import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import PurePath

from praxis_frozen import Frozen

_dropped: ContextVar[list[str] | None] = ContextVar("dropped", default=None)


@contextmanager
def dropped_coroutines() -> Iterator[list[str]]:
    """Yield a list that collects Python's "coroutine was never awaited" warnings during the block.

    It covers the tasks that the block starts too. Warnings from installed libraries and asyncio are left out.
    """
    # pytest restores the original `showwarning` for each test, so the hook may have to be installed again.
    if not isinstance(warnings.showwarning, _Observer):
        warnings.showwarning = _Observer(warnings.showwarning)
        # By default Python warns once for each line, and the function may have run before.
        warnings.filterwarnings("always", "coroutine .* was never awaited", RuntimeWarning)
    found: list[str] = []
    token = _dropped.set(found)
    try:
        yield found
    finally:
        _dropped.reset(token)


class _Observer(Frozen):
    """A `warnings.showwarning` that records never-awaited coroutines, and still shows each warning."""

    show: Callable[..., None]

    def __call__(
        self,
        message: Warning | str,
        category: type[Warning],
        filename: str,
        lineno: int,
        file: object = None,
        line: str | None = None,
    ) -> None:
        found = _dropped.get()
        # Libraries drop coroutines of their own, for example when they cancel a slower attempt to connect.
        is_library = not {"site-packages", "dist-packages", "asyncio"}.isdisjoint(PurePath(filename).parts)
        if found is not None and str(message).endswith("was never awaited") and not is_library:
            found.append(str(message))
        self.show(message, category, filename, lineno, file, line)
