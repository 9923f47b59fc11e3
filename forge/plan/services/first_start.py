"""Warn about an edit of a variable that a database's image reads only when it sets up an empty volume."""

import re
from collections.abc import Iterator, Mapping

from forge.plan.values import Key, Observed, Plan

_READ_ONCE = re.compile(
    r"(POSTGRES_(PASSWORD|USER|DB)|(MYSQL|MARIADB)_(ROOT_PASSWORD|PASSWORD|USER|DATABASE)|MONGO_INITDB_\w+)$"
)
_IMAGES = re.compile("postgres|postgis|pgvector|timescale|mysql|mariadb|mongo")


def first_start_warnings(plan: Plan, observed: Mapping[Key, Observed]) -> Iterator[str]:
    """Yield a warning for each database that the plan gives new credentials, but leaves on its old data."""
    for change in (action.change for action in plan.actions):
        live, desired = observed.get(change.key), plan.desired.get(change.key)
        if live is None or desired is None or not live.volumes:
            continue
        if not any(need.key.kind == "image" and _IMAGES.search(need.key.name) for need in desired.needs):
            continue
        names = [found[0] for edit in change.edits if (found := _READ_ONCE.search(edit.path))]
        if names:
            yield (
                f"{change.key} reads {', '.join(names)} only while its data is empty, so the old value "
                f"stays. Change it in the database, "
                f"or delete the data with `praxis-forge down -v {change.key.name}`"
            )
