"""Commands for a lab's images: build and pull."""

from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import COMPOSE, LAB, GlobalFlags, Quiet, global_flags
from forge.cli.session import session

app = typer.Typer()

Names = Annotated[
    list[str] | None,
    Argument(metavar="NAME", help="Services or images. Default: all.", autocompletion=names_of("service")),
]


@app.command()
@global_flags(*LAB, *COMPOSE, "runtime", "output", "lock_timeout")
def build(
    flags: GlobalFlags,
    *,
    names: Names = None,
    no_cache: Annotated[bool, Option("--no-cache", help="Run every instruction again.")] = False,
    pull: Annotated[bool, Option("--pull", help="First pull the images that they are built from.")] = False,
    quiet: Quiet = False,
) -> None:
    """Build the lab's images for the next `up`."""
    from forge.app import images
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        console.is_quiet = quiet
        built = images.build(lab, names or (), console.note, cancel, no_cache=no_cache, pull_parents=pull)
        lines = [f"built {image}" for image in built] or ["There is no image to build."]
        console.result(() if quiet else lines, {"built": built})


@app.command()
@global_flags(*LAB, *COMPOSE, "runtime", "output")
def pull(flags: GlobalFlags, *, names: Names = None, quiet: Quiet = False) -> None:
    """Pull newer versions of the lab's images for the next `up`."""
    from forge.app import images
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        console.is_quiet = quiet
        pulled = images.pull(lab, names or (), console.note, cancel)
        lines = [f"pulled {image}" for image in pulled] or ["There is no image to pull."]
        console.result(() if quiet else lines, {"pulled": pulled})
