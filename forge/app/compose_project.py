"""Check that a command selects the same Compose project as the one the lab is running under.

`forge.plan.compose.compose_project` refuses the command if they differ.
"""

import os
from dataclasses import replace

from forge.app.lab import LocatedLab
from forge.errors import UsageError
from forge.plan.compose.compose_project import require_declared_owners, require_project
from forge.plan.values import Plan
from forge.spec.compose.choice import NO_FLAGS
from forge.state.overrides import read_overrides


def has_other_flags(lab: LocatedLab) -> bool:
    """Whether this command's Compose flags, such as files and profiles, differ from the last `up`'s.

    A command without such flags uses the remembered ones, so the result is then False.
    """
    if lab.options.compose == NO_FLAGS:
        return False
    return lab.overrides().compose != read_overrides(lab.state_dir).compose


def require_same_project(lab: LocatedLab) -> None:
    """Raise UsageError FG0405 if the lab runs under another Compose project than the one selected."""
    reject_project_variable(lab)
    if not _is_up(lab):
        return
    running = read_overrides(lab.state_dir).project
    # If no project's name was recorded, only the Compose files of the last `up` can tell it.
    if not running and has_other_flags(lab):
        running = replace(lab, options=replace(lab.options, compose=NO_FLAGS)).load().compose_name
    if running:
        require_project(running, lab.load().compose_name, "run a plain `down` first")


def reject_project_variable(lab: LocatedLab) -> None:
    """Raise UsageError FG0405 if the shell's COMPOSE_PROJECT_NAME names another project than the lab's.

    It reads no Compose file, so `up` and `down` still work after an edit of the project's name.
    `--name` wins over the variable, as Compose's `-p` does.
    """
    wanted = os.environ.get("COMPOSE_PROJECT_NAME")
    if wanted and not lab.options.name and _is_up(lab):
        require_project(read_overrides(lab.state_dir).project, wanted, "unset COMPOSE_PROJECT_NAME")


def _is_up(lab: LocatedLab) -> bool:
    # Reading the state as for a teardown skips the check for a moved folder, which the command itself makes.
    state = replace(lab, is_for_teardown=True).store.read()
    return state is not None and bool(state.resources)


def require_services_in_files(lab: LocatedLab, plan: Plan) -> None:
    """Raise UsageError FG0405 if `down` would delete the data of a service that the Compose files lack.

    This is checked only if the command's Compose flags, such as `--compose-file`, differ from those of the
    last `up`.
    """
    if has_other_flags(lab):
        with_on_demand = replace(lab, is_for_teardown=False)
        declared = {service.name for service in with_on_demand.load().environment.spec.services}
        require_declared_owners((action.change.key for action in plan.actions), declared)


def reject_file_variable(lab: LocatedLab) -> None:
    """Raise UsageError FG0405 for a `down -v` with COMPOSE_FILE set and no `--compose-file`.

    Forge does not read that variable, so it might delete other volumes than the user expects.
    """
    if os.environ.get("COMPOSE_FILE") and not lab.options.compose.files:
        raise UsageError(
            "FG0405",
            "`down -v` deletes nothing while COMPOSE_FILE is set",
            why="Forge does not read that variable, so the volumes may not be the ones that you mean",
            hint="name the files with --compose-file, or unset the variable",
            changed=False,
        )
