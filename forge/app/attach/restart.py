"""Restart containers of an attached Compose project, which a sweep or a drill does only with permission."""

from collections.abc import Collection
from ipaddress import ip_address

from forge.app.attach.lookup import refresh
from forge.app.lab import LocatedLab, open_attached_host
from forge.app.run_options import RunListener, RunOptions
from forge.notes import WarningNote
from forge.plan.attachment import ProjectContainer, address_changes
from forge.plan.interfaces.progress import Cancel
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Key


def restart_containers(
    lab: LocatedLab, names: Collection[str], listener: RunListener, cancel: Cancel, _: RunOptions
) -> list[str]:
    """Restart or start the named containers and their sidecars, and return those that changed address.

    This does not wait until they are healthy. Raises OperationFailed.
    """
    owner = lab.state().owner.environment
    with lab.locked(owner, "praxis-forge fault", listener.note, cancel.is_set, if_attached=True):
        refresh(lab)
        before = lab.required_attachment()
        host = open_attached_host(before.runtime, lab.state_dir)
        live = host.containers()
        # A sidecar would otherwise stay in the old network namespace, which has no network.
        sidecars = [name for name, owner in before.network_owners.items() if owner in names]
        running_sidecars = [name for name in sidecars if live[Key("service", name)].is_up]
        chosen = [one for one in before.containers if one.name in (*names, *running_sidecars)]
        for container in sorted(chosen, key=start_order):
            key = Key("service", container.name)
            report_forced_end(key, host.restart(live[key]), listener.note)
        refresh(lab)
        moved = []
        for earlier in chosen:
            current = lab.required_attachment().container(earlier.name) or earlier
            for change in address_changes(earlier, current):
                listener.note(WarningNote(change))
            if current.own_networks != earlier.own_networks:
                moved.append(earlier.name)
        return moved


def start_order(container: ProjectContainer | None) -> tuple[bool, int]:
    """Return the sort key that starts sidecars last, and other containers by their old addresses.

    The engine gives each the lowest free address, so two containers would otherwise swap theirs.
    """
    if container is None:
        return True, 0
    if container.address:
        return False, int(ip_address(container.address))
    return bool(container.network_owner), 0
