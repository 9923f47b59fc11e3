"""The `config` commands."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
from typer import Option

from forge.cli.completion import template_names
from forge.cli.options import COMPOSE, LAB, GlobalFlags, global_flags
from forge.cli.session import find_lab, session
from forge.notes import WarningNote

app = typer.Typer(help="Validate, show or create forge.yaml, or print its schema.")


@app.command()
@global_flags(*LAB, *COMPOSE, "output", read_only=True)
def validate(flags: GlobalFlags) -> None:
    """Check forge.yaml and report every problem with its location."""
    from forge.host.files import LabFiles
    from forge.render.problems import problem_json, problems_text
    from forge.spec.rules import chart_inputs
    from forge.stack.lint import lint_steps

    with session(flags) as (lab, console):
        loaded = lab.load()
        if rejection := chart_inputs.rejection(loaded.file, loaded.warnings):
            raise rejection
        console.annotate(loaded.warnings)
        if loaded.warnings and not console.is_json:
            console.progress(problems_text(loaded.warnings, coloured=console.err.coloured))
        for warning in lint_steps(loaded.environment, LabFiles(lab.root, lab.state_dir)):
            console.note(WarningNote(warning))
        data = {"valid": True, "warnings": [problem_json(p) for p in loaded.warnings]}
        console.result((f"{lab.config}: valid",), data)


@app.command()
@global_flags(*LAB, *COMPOSE, "output", read_only=True)
def show(
    flags: GlobalFlags,
    *,
    resolved: Annotated[bool, Option("--resolved", help="Fill in defaults and derived names.")] = False,
    reveal: Annotated[bool, Option("--reveal", help="Show masked values, such as env.")] = False,
) -> None:
    """Print the expanded forge.yaml, with secrets masked."""
    from forge.app.adapters import Adapters
    from forge.app.secrets import add_local_secrets
    from forge.plan.values import Owner
    from forge.spec import show as dump
    from forge.spec.redaction.origins import KnownValues

    with session(flags) as (lab, console):
        loaded = lab.load()
        known = KnownValues()
        # A file that cannot be read is no reason to show nothing: forge.yaml has only its name.
        add_local_secrets(known, loaded, None, Adapters(lab, "", Owner("", "")))
        text = dump.show(loaded, resolved=resolved, reveal=reveal, known=known)
        data = dump.config(loaded, resolved=resolved, reveal=reveal, known=known)
        console.result((text.rstrip("\n"),), data)


@app.command()
def schema(
    *,
    partial: Annotated[
        bool, Option("--partial", help="Require no field: for a file that includes others or is included.")
    ] = False,
) -> None:
    """Print the JSON schema of forge.yaml, for editors."""
    from forge.spec.schema import schema as build

    typer.echo(json.dumps(build(partial=partial), indent=2, ensure_ascii=False))


@app.command()
@global_flags("config", "output")
def init(
    flags: GlobalFlags,
    *,
    force: Annotated[bool, Option("--force", help="Overwrite existing files.")] = False,
    template: Annotated[
        str | None,
        Option(
            metavar="NAME",
            help="Copy an example environment, such as two-clusters.",
            autocompletion=template_names,
        ),
    ] = None,
) -> None:
    """Write a new forge.yaml.

    It includes the folder's Compose file or Procfile. Without one, or with --template, it is an example lab.
    Its first line points editors to forge.schema.json, which is written beside it.
    """
    from forge.app.procfile import find_procfile, lab_from_procfile
    from forge.app.templates import (
        find_compose_file,
        is_compose,
        is_other_input,
        template_files,
        with_ignored_edits,
        with_schema,
        write_new_files,
    )
    from forge.spec.compose.choice import NO_FLAGS
    from forge.spec.init import compose_starter, name_from, starter
    from forge.spec.procfile import is_procfile_name

    # Other commands search the parent folders for forge.yaml. `init` must write in this folder, and never
    # over the lab of a parent.
    config = flags.config or Path("forge.yaml")
    if flags.config is None and flags.compose_files and is_compose(Path(flags.compose_files[0])):
        config = Path(flags.compose_files[0])
    compose_file = None
    procfile = None
    if is_compose(config):
        compose_file = config.name
    elif is_procfile_name(config.name) or is_other_input(config):
        procfile = config.name
    # The flags named a Compose file or Procfile to include. Even --force must not overwrite that file, so the
    # new forge.yaml goes beside it.
    if compose_file or procfile:
        config = config.with_name("forge.yaml")
        flags = replace(flags, config=config if config.parent != Path() else None)
    with session(replace(flags, config=config)) as (lab, console):
        compose_file = compose_file or find_compose_file(lab.root)
        if compose_file is None and template is None:
            procfile = procfile or find_procfile(lab, console.note)
        name = name_from(lab.root.name)
        summary = f"wrote {lab.config}"
        if template is not None:
            files = template_files(template, lab.config)
            others = {path.relative_to(lab.config.parent).parts[0] for path in files if path != lab.config}
            if others:
                summary += f", with {', '.join(sorted(others))}"
        elif procfile is not None:
            text = lab_from_procfile(lab, procfile, console.note)
            files = {lab.config: with_ignored_edits(text, lab.root, [procfile]).encode()}
            summary += f", which includes {procfile}"
        elif compose_file is not None:
            choice = NO_FLAGS if lab.options.compose == NO_FLAGS else lab.overrides().compose
            if choice.files[:1] != (compose_file,):  # --config has named another Compose file
                choice = replace(choice, files=())
            text = with_ignored_edits(
                compose_starter(compose_file, choice), lab.root, [compose_file, *choice.files]
            )
            files = {lab.config: text.encode()}
            summary += f", which includes {', '.join(choice.files) or compose_file}"
        else:
            files = {lab.config: starter(name).encode()}
        all_files = with_schema(files, lab.config)
        write_new_files(all_files, force=force)
        for schema in all_files.keys() - files.keys():
            summary += f"; {schema.name} is for your editor"
        console.lab = find_lab(flags)  # the new file needs no --config
        lines = (summary, console.hint("next: `praxis-forge plan`, then `praxis-forge up`"))
        console.result(lines, {"path": str(lab.config)})
