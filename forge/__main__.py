"""Entry point of `praxis-forge`."""

import gc
import io
import os
import signal
import sys

from praxis_startup import collect_garbage_rarely, import_lazily


def main() -> None:
    collect_garbage_rarely()
    if None in (sys.stdin, sys.stdout, sys.stderr):
        _reopen_closed_streams()
    if isinstance(sys.stdout, io.TextIOWrapper):  # JSON and YAML are UTF-8 in every locale
        sys.stdout.reconfigure(encoding="utf-8", errors="surrogateescape")
    import_lazily()
    try:
        from forge.cli.main import run  # imported here so that an early Ctrl-C prints no traceback

        code = run(sys.argv[1:])
        _ignore_signals()
    except KeyboardInterrupt:
        _ignore_signals()
        code = 130
    # Freezing the heap skips the garbage collections at shutdown, which would only delay the exit.
    gc.freeze()
    sys.exit(code)


def _ignore_signals() -> None:
    """Ignore SIGINT, SIGTERM and SIGHUP, so that a late signal cannot replace the exit code.

    Python restores the default handlers at shutdown.
    """
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)


def _reopen_closed_streams() -> None:
    """Point closed standard streams at /dev/null.

    Otherwise a file that Forge opens could get descriptor 1 or 2, and a child process would write into it.
    """
    while (devnull := os.open(os.devnull, os.O_RDWR)) <= 2:
        os.set_inheritable(devnull, True)  # noqa: FBT003 - positional-only
    os.close(devnull)
    sys.stdin = sys.stdin or open(0, encoding="utf-8", closefd=False)  # noqa: SIM115 - stays open
    sys.stdout = sys.stdout or open(1, "w", encoding="utf-8", closefd=False)  # noqa: SIM115
    sys.stderr = sys.stderr or open(2, "w", encoding="utf-8", closefd=False)  # noqa: SIM115


if __name__ == "__main__":
    main()
