"""Keep a command that is meant for another Compose project away from this lab's containers and data.

Under Compose, another project name means other containers and volumes. Here that takes `--name`. So a lab
records the name under which it came up, and commands compare it with the one that Compose reports now.
"""

from __future__ import annotations

import os
from dataclasses import replace

from forge.app.lab import Lab
from forge.errors import UsageError
from forge.plan.data import is_named_volume
from forge.plan.values import Plan
from forge.spec.compose.choice import NO_FLAGS
from forge.spec.compose.project import lab_name
from forge.state.overrides import read_overrides


def has_other_flags(lab: Lab) -> bool:
    """Whether the command chooses other files or profiles than the last `up`."""
    if lab.options.compose == NO_FLAGS:
        return False
    return lab.overrides().compose != read_overrides(lab.state_dir).compose


def require_same_project(lab: Lab) -> None:
    """Raise UsageError FG0405 if the lab is up as another Compose project than the command means."""
    state = replace(lab, is_going_down=True).store.read()  # a moved folder is for the command to judge
    if state is None or not state.resources:
        return
    running = read_overrides(lab.state_dir).project
    if not running and has_other_flags(lab):  # an earlier release brought it up
        running = replace(lab, options=replace(lab.options, compose=NO_FLAGS)).load().compose_name
    wanted = lab.load().compose_name if running else ""
    if wanted and wanted != running:
        raise UsageError(
            "FG0405",
            f"this lab is up as the Compose project {running!r}, and this command means {wanted!r}",
            why="the two would share containers and anonymous volumes",
            hint=f"add `--name {lab_name(wanted)}` for a second lab, or run a plain `down` first",
            changed=False,
        )


def require_services_in_files(lab: Lab, plan: Plan) -> None:
    """Raise UsageError FG0405 if `down` would delete the data of a service that the chosen files lack."""
    if not has_other_flags(lab):
        return
    with_on_demand = replace(lab, is_going_down=False)
    declared = {service.name for service in with_on_demand.load().environment.spec.services}
    for action in plan.actions:
        key = action.change.key
        service = key.name.partition("/")[0]
        if key.kind == "volume" and not is_named_volume(key) and service not in declared:
            raise UsageError(
                "FG0405",
                f"the chosen files and profiles lack the service {service!r}",
                why=f"`down` removes the whole lab, and would delete {key}",
                hint="use `down SERVICE`, or leave out the files and profiles to remove everything",
                changed=False,
            )


def refuse_file_variable(lab: Lab) -> None:
    """Raise UsageError FG0405 if COMPOSE_FILE may name other files than those whose volumes would go."""
    if os.environ.get("COMPOSE_FILE") and not lab.options.compose.files:
        raise UsageError(
            "FG0405",
            "`down -v` deletes nothing while COMPOSE_FILE is set",
            why="Forge does not read that variable, so the volumes may not be the ones that you mean",
            hint="name the files with --compose-file, or unset the variable",
            changed=False,
        )
