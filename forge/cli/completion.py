"""Shell completion scripts, and the completion of names."""

from collections.abc import Callable
from typing import Annotated, Literal

import typer
from typer.completion import shell_complete

from forge.cli.options import read_flags
from forge.cli.session import find_lab
from forge.errors import ForgeError

app = typer.Typer()


@app.command()
def completion(
    context: typer.Context,
    shell: Annotated[Literal["bash", "zsh", "fish"], typer.Argument(metavar="SHELL", help="Your shell.")],
) -> None:
    """Print a shell completion script.

    For example, add to ~/.bashrc: eval "$(praxis-forge completion bash)"
    """
    shell_complete(
        context.find_root().command, {}, "praxis-forge", "_PRAXIS_FORGE_COMPLETE", f"source_{shell}"
    )


def names_of(*kinds: str, only_created: bool = False) -> Callable[[typer.Context], list[str]]:
    """Return a shell completion callback that lists the lab's names of these kinds, such as `service`.

    *only_created* is for a command that acts on what already exists. After a ForgeError, as when there is no
    lab, the callback lists nothing.
    """

    def complete(context: typer.Context) -> list[str]:
        from forge.app.names import known_names

        try:
            lab = find_lab(read_flags(context))
            names = known_names(lab, context.params.get("cluster"), only_created=only_created)
        except ForgeError:
            return []
        return sorted({name for kind, name in names if kind in kinds})

    return complete


def template_names() -> list[str]:
    from forge.app.templates import known_templates

    return known_templates()


def replaceable_keys(context: typer.Context) -> list[str]:
    """List the keys that `--replace` takes: the lab's services and clusters, and the steps that have run."""
    kinds = ("service", "cluster", "step")
    return [f"{kind}/{name}" for kind in kinds for name in names_of(kind)(context)]
