"""Entry point of `grid-admin`. Exit codes: 0 on success, 1 for a fault that it found, 2 for invalid flags."""

import gc
import sys
from collections.abc import Sequence
from datetime import UTC, datetime

from praxis_startup import collect_garbage_rarely, import_lazily, skip_pydantic_plugins


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    if argv is None:  # otherwise the process is the caller's
        collect_garbage_rarely()
        skip_pydantic_plugins()
        import_lazily()
    from grid.admin.command_line import run

    code = run(argv, lambda: datetime.now(UTC))
    if argv is None:
        gc.freeze()  # so that the collection at exit does not scan the modules
    return code


if __name__ == "__main__":
    sys.exit(main())
