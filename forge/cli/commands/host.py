"""Commands for all labs on this host: ls and gc."""

import typer

from forge.cli.options import GlobalFlags, global_flags
from forge.cli.session import session

app = typer.Typer()


@app.command("ls")
@global_flags("output", read_only=True)
def list_environments(flags: GlobalFlags) -> None:
    """List the labs on this host.

    Includes labs that only the container engine knows about.
    """
    from forge.app.environments import environments
    from forge.render.environments import environments_json, environments_lines

    with session(flags) as (_, console):
        found = environments(console.note)
        console.result(map(console.hint, environments_lines(found, console.out)), environments_json(found))


@app.command("gc")
@global_flags("output", "dry_run")
def collect_garbage(flags: GlobalFlags) -> None:
    """Remove resources of labs whose state directory was deleted."""
    from forge.app.environments import remove_orphans
    from forge.render.environments import environment_json

    with session(flags) as (_, console):
        gone = remove_orphans(console.note, dry_run=flags.dry_run)
        word = "would remove" if flags.dry_run else "removed"
        lines = [
            f"{word} {line.owner.environment}: {', '.join(instances) or 'its entry in the list of labs'}"
            for line, instances in gone
        ]
        data = [{**environment_json(line), "removed": list(instances)} for line, instances in gone]
        console.result(lines or ["No orphaned labs."], {"orphans": data, "dryRun": flags.dry_run})
