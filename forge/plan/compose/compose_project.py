"""Refuse a command that is meant for another Compose project than the lab's.

Under Compose, another project name means other containers and volumes. In Forge, that needs `--name`.
So a lab records the project name with which it started, and each command compares that with its own.
"""

from collections.abc import Collection, Iterable

from forge.errors import UsageError
from forge.plan.services.volumes import is_named_volume
from forge.plan.values import Key
from forge.spec.compose.project import lab_name


def require_project(running: str, wanted: str, other_way: str) -> None:
    """Refuse a command whose Compose project name differs from the name that the lab was started with.

    Raises UsageError FG0405. The check is skipped if either name is empty.

    Args:
        other_way: An alternative to `--name`, which the error's hint suggests.
    """
    if running and wanted and wanted != running:
        raise UsageError(
            "FG0405",
            f"this lab is up as the Compose project {running!r}, and this command means {wanted!r}",
            why="the two would share containers and anonymous volumes",
            hint=f"add `--name {lab_name(wanted)}` for a second lab, or {other_way}",
            changed=False,
        )


def require_declared_owners(removed: Iterable[Key], declared: Collection[str]) -> None:
    """Refuse a `down` that would delete an anonymous volume of a service that the Compose files omit.

    *removed* are the resources that `down` would remove, and *declared* are the services of the chosen files
    and profiles. Raises UsageError FG0405.
    """
    for key in removed:
        service = key.name.partition("/")[0]
        if key.kind == "volume" and not is_named_volume(key) and service not in declared:
            raise UsageError(
                "FG0405",
                f"the chosen files and profiles lack the service {service!r}",
                why=f"`down` removes the whole lab, and would delete {key}",
                hint="use `down SERVICE`, or leave out the files and profiles to remove everything",
                changed=False,
            )
