"""The `output` command."""

from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.options import LAB, GlobalFlags, global_flags
from forge.cli.session import session

app = typer.Typer()


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def output(
    flags: GlobalFlags,
    *,
    name: Annotated[
        str | None,
        Argument(metavar="[NAME]", help="One value, by its name or the end of it, such as east.ip."),
    ] = None,
    reveal: Annotated[bool, Option("--reveal", help="Also print captures that may be secret.")] = False,
) -> None:
    """Print the lab's captures, addresses and kubeconfig paths.

    With a name, it prints only that value, as for `curl "$(praxis-forge output east.ip)"`.
    """
    from forge.app.outputs import outputs, select_output
    from forge.render.status import table
    from forge.spec.redaction.values import MASK

    with session(flags) as (lab, console):
        found = outputs(lab, console.note)
        if name is not None:
            one = select_output(found, name, reveal=reveal)
            console.result([one.value], {"name": one.name, "value": one.value})
            return
        values = {one.name: MASK if one.is_secret and not reveal else one.value for one in found}
        rows = [(key, value if value.isprintable() else repr(value)) for key, value in values.items()]
        console.result(table([("NAME", "VALUE"), *rows], console.out), {"outputs": values})
