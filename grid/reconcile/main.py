"""Entry point of `grid-operator` and its `explain` subcommand.

Exit codes: 0 on success or after a signal, 1 if start-up or `explain` fails, 2 for invalid flags, environment
or files.
"""

import gc
import sys
from collections.abc import Sequence

from grid.reconcile.arguments import parser
from praxis_startup import collect_garbage_rarely, import_lazily, skip_pydantic_plugins


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    args = parser().parse_args(argv)
    is_server = not (args.check or args.command)
    if argv is None:  # otherwise the process is the caller's
        skip_pydantic_plugins()
        if not is_server:
            import_lazily()
    usual_threshold = gc.get_threshold()
    collect_garbage_rarely()
    from grid.reconcile.operator import run

    if is_server or argv is not None:
        gc.set_threshold(*usual_threshold)
    return run(args)


if __name__ == "__main__":
    sys.exit(main())
