"""The `ui` command."""

import sys
from typing import Annotated

import typer
from typer import Option

from forge.cli.options import LAB, TIMEOUT_S, GlobalFlags, Timeout, global_flags
from forge.cli.session import session

app = typer.Typer()


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def ui(
    flags: GlobalFlags,
    *,
    port: Annotated[
        int, Option("--port", min=0, max=65535, metavar="PORT", help="Port on 127.0.0.1; 0 picks a free one.")
    ] = 0,
    browse: Annotated[bool, Option("--open", help="Open the page in your browser.")] = False,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Show the lab in a browser, with buttons for faults.

    Prints an address whose token controls the lab, and serves it until Ctrl-C.
    """
    import asyncio

    from forge.api import Lab
    from forge.app.run_options import RunOptions
    from forge.ui.command import serve

    with session(flags, search=()) as (located, console), Lab(located, RunOptions(timeout_s=timeout)) as lab:
        if not located.config.exists() and not located.store.path.exists():
            located.load()  # raises the usual error

        def on_ready(url: str) -> None:
            console.result([url], {"url": url})
            sys.stdout.flush()
            console.note("open this address; Ctrl-C ends the page, and leaves the lab and its faults")

        asyncio.run(serve(lab, port, hint=console.hint, on_ready=on_ready, browse=browse))
