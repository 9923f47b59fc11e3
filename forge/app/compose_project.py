"""Keep a command that is meant for another Compose project away from this lab's containers and data.

Under Compose, another project name means other containers and volumes. Here that takes `--name`.
"""

from __future__ import annotations

import os
from dataclasses import replace

from forge.app.lab import Lab
from forge.errors import UsageError
from forge.spec.compose.choice import NO_FLAGS
from forge.spec.compose.project import lab_name
from forge.state.overrides import read_overrides

_VARIABLE = "COMPOSE_PROJECT_NAME"


def require_same_project(lab: Lab) -> None:
    """Raise UsageError FG0405 if the lab is up, and the command's files make another project than it runs."""
    chosen = lab.options.compose
    if not chosen.files and not chosen.env_files:
        return
    state = replace(lab, is_going_down=True).store.read()  # a moved folder is for the command to judge
    saved = read_overrides(lab.state_dir)
    if state is None or not state.resources or lab.overrides().compose == saved.compose:
        return
    running = (
        saved.project or replace(lab, options=replace(lab.options, compose=NO_FLAGS)).load().compose_name
    )
    wanted = lab.load().compose_name
    if wanted != running:
        raise UsageError(
            "FG0405",
            f"this lab is up as the Compose project {running!r}, and these files make {wanted!r}",
            why="the two would share containers and anonymous volumes",
            hint=f"add `--name {lab_name(wanted)}` for a second lab, or run a plain `down` first",
            changed=False,
        )


def refuse_project_variable(lab: Lab) -> None:
    """Raise UsageError FG0405 if Compose's variable may mean another project than this lab."""
    if os.environ.get(_VARIABLE) and lab.options.name is None:
        raise UsageError(
            "FG0405",
            f"`down -v` deletes nothing while {_VARIABLE} is set",
            why="that variable selects no other lab, so the volumes may not be the ones that you mean",
            hint="for a lab of its own, set FORGE_NAME too; for this one, unset the variable",
            changed=False,
        )
