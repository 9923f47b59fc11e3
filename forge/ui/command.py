"""Run the web server of `praxis-forge ui` until a signal arrives, and optionally open a browser."""

import asyncio
import html
import signal
import tempfile
import threading
import webbrowser
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from forge.api import Lab
from forge.ui.server import serving


async def serve(
    lab: Lab, port: int, *, hint: Callable[[str], str], on_ready: Callable[[str], None], browse: bool
) -> None:
    """Call *on_ready* with the page's address, and serve it until SIGINT, SIGTERM or SIGHUP."""
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # `nohup` starts a command with SIGHUP ignored, and it must stay ignored.
        if number is not signal.SIGHUP or signal.getsignal(number) is not signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
    async with serving(lab, port, hint) as url:
        with ExitStack() as stack:
            if browse:
                page = stack.enter_context(_redirect_to(url))
                threading.Thread(target=webbrowser.open, args=(page.as_uri(),), daemon=True).start()
            on_ready(url)
            await stop.wait()


@contextmanager
def _redirect_to(url: str) -> Iterator[Path]:
    """Yield a private temporary HTML file that redirects to *url*.

    The browser is given this file instead of the URL with its token, because every user can read a process's
    arguments.
    """
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="praxis-forge-", suffix=".html") as file:
        file.write(f'<!doctype html><meta http-equiv="refresh" content="0;url={html.escape(url)}">\n')
        file.flush()
        yield Path(file.name)
