"""The `config` commands."""

from __future__ import annotations

import json
from typing import Annotated

import typer
from typer import Option

from forge.cli.options import LAB, GlobalFlags, global_flags
from forge.cli.session import session
from forge.errors import OperationFailed, UsageError

app = typer.Typer(help="Validate, show or create forge.yaml, or print its schema.")


@app.command()
@global_flags(*LAB, "output", read_only=True)
def validate(flags: GlobalFlags) -> None:
    """Check forge.yaml and report every problem with its location."""
    from forge.host.files import LabFiles
    from forge.render.problems import problem_json, problems_text
    from forge.stack.lint import lint_steps

    with session(flags) as (lab, console):
        loaded = lab.load()
        console.annotate(loaded.warnings)
        if loaded.warnings and not console.is_json:
            console.progress(problems_text(loaded.warnings, coloured=console.err.coloured))
        for warning in lint_steps(loaded.environment, LabFiles(lab.root, lab.state_dir)):
            console.note(f"warning: {warning}")
        data = {"valid": True, "warnings": [problem_json(p) for p in loaded.warnings]}
        console.result((f"{lab.config}: valid",), data)


@app.command()
@global_flags(*LAB, "output", read_only=True)
def show(
    flags: GlobalFlags,
    *,
    resolved: Annotated[bool, Option("--resolved", help="Fill in defaults and derived names.")] = False,
    reveal: Annotated[bool, Option("--reveal", help="Show masked values, such as env.")] = False,
) -> None:
    """Print the parsed forge.yaml, with possible secrets masked."""
    from forge.spec import show as dump

    with session(flags) as (lab, console):
        loaded = lab.load()
        text = dump.show(loaded, resolved=resolved, reveal=reveal)
        console.result((text.rstrip("\n"),), dump.config(loaded, resolved=resolved, reveal=reveal))


@app.command()
def schema() -> None:
    """Print the JSON schema of forge.yaml, for editors."""
    from forge.spec.schema import schema as build

    typer.echo(json.dumps(build(), indent=2, ensure_ascii=False))


@app.command()
@global_flags("config", "output")
def init(
    flags: GlobalFlags,
    *,
    force: Annotated[bool, Option("--force", help="Overwrite an existing file.")] = False,
) -> None:
    """Write a starter forge.yaml with two working services."""
    from forge.spec.init import name_from, starter

    with session(flags) as (lab, console):
        text = starter(name_from(lab.root.name))
        try:
            with lab.config.open("w" if force else "x", encoding="utf-8") as file:
                file.write(text)
        except FileExistsError as error:
            raise UsageError(
                "FG0415",
                f"{lab.config} already exists",
                hint="use --force to overwrite it, or choose another path with --config",
                changed=False,
            ) from error
        except OSError as error:
            raise OperationFailed(
                "FG0416", f"cannot write {lab.config}", why=error.strerror or str(error), changed=False
            ) from error
        lines = (f"wrote {lab.config}", console.hint("next: `praxis-forge plan`, then `praxis-forge up`"))
        console.result(lines, {"path": str(lab.config)})
