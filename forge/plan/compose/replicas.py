"""Find the containers that are left over when the number of a Compose service's replicas changes. No I/O.

One replica of `web` is called `web`, and two are `web-1` and `web-2`. So a change of the number can rename
every container, and a run that covers only some services must still remove the old ones.
"""

import re
from collections.abc import Collection, Mapping


def surplus_replicas(
    replicas: Mapping[str, Collection[str]],
    selected: Collection[str],
    declared: Collection[str],
    existing: Collection[str],
) -> set[str]:
    """Return the existing replicas of the selected Compose services that a new replica count makes obsolete.

    Args:
        replicas: By the name of each Compose service, the names that its replicas should have.
        selected: The services that the run covers.
        declared: All the services that the lab's files declare.
        existing: The services that currently exist in the lab.
    """
    surplus = set()
    for service, wanted in replicas.items():
        if service not in selected and set(wanted).isdisjoint(selected):
            continue
        surplus.add(service)
        # Replicas begin with `db-1`, and never run beside a plain `db`. If a lab has only `db` and `db-2`,
        # the second is a service of its own, from a file or a profile that this command does not use.
        if service not in existing or f"{service}-1" in existing:
            surplus.update(name for name in existing if re.fullmatch(rf"{re.escape(service)}-\d+", name))
    return surplus.intersection(existing).difference(declared)
