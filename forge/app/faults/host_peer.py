"""Support for `--peer host`, which makes a network fault affect the traffic from this machine.

With it, a fault can act on a test's own client.
"""

import shlex
from collections.abc import Iterable, Sequence

from forge.app.faults.targets import FaultContext, recorded_key
from forge.app.reconcile.link_sync import LinkSync
from forge.errors import ToolMissing, UsageError
from forge.plan.faults import links
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode
from forge.plan.values import Key


def peer_key(context: FaultContext, name: str) -> Key:
    """Return the resource key for the name of a network fault's peer.

    `host` means this machine, unless the lab has a service or a cluster of that name.
    """
    if name == str(HOST) or name == links.short_name(HOST, _ends(context.state.resources)):
        return HOST
    return recorded_key(context, name)


def _ends(keys: Iterable[Key]) -> list[Key]:
    return [key for key in keys if key.kind in links.END_KINDS]


def require_service(how: FaultMode, target: Key) -> None:
    """Raise UsageError FG0990 unless the target of a fault with the peer `host` is a service.

    A cluster is refused, because Forge itself must keep reaching it from this machine.
    """
    if target.kind != "service":
        raise UsageError(
            "FG0990",
            f"cannot inject `fault {how}` between this machine and {target}",
            why="only a service can have the peer `host`, because Forge needs its own way to a cluster",
            hint="stop or pause the workload that your client calls",
            changed=False,
        )


def require_effect(context: FaultContext, faults: Sequence[Fault]) -> None:
    """Undo new faults and raise ToolMissing FG0991 if one does not affect this machine's traffic.

    Some obstacles show only when the fault is applied, such as a listener that cannot share its address.
    """
    state = context.state
    drift = context.adapters.links.drift(links.topology(state.resources, state.faults))
    for fault in faults:
        why = drift.get(frozenset((HOST, fault.traffic.target))) if fault.traffic else None
        if why is None:
            continue
        names = {one.name for one in faults}
        for recorded in [one for one in state.faults if one.name in names]:
            LinkSync(context.journal, context.adapters).end(recorded)
        what = f"cannot impair the traffic between this machine and {fault.target}"
        hint = "see `praxis-forge explain FG0991`, or use `fault pause`"
        raise ToolMissing("FG0991", what, why=why, hint=hint, changed=False)


def spared_client_message(fault: Fault, resources: Iterable[Key]) -> str:
    """Say that a fault without named peers missed this machine's connection.

    The message includes the Python call and the command that would cover the connection.
    """
    if fault.traffic is None:
        return ""
    traffic = fault.traffic
    ends = _ends(resources)
    target = links.short_name(traffic.target, ends)
    peer = links.short_name(HOST, ends)
    settings = {}
    if fault.mode is FaultMode.DELAY:
        settings["by"] = f"{traffic.impairment.delay_s * 1000:g}ms"
    if fault.mode is FaultMode.LOSS:
        settings["percent"] = f"{traffic.impairment.loss * 100:g}%"
    if traffic.direction is not Direction.BOTH:
        settings["direction"] = traffic.direction.value
    arguments = [f'"{target}"', f'peers="{peer}"']
    words = ["praxis-forge", "fault", fault.mode.value, target, "--peer", peer]
    for name, value in settings.items():
        arguments.append(f'{name}="{value}"')
        words += [f"--{name}", value]
    return (
        f"this machine's own connection to {target} was not affected by {fault}; to include it, use "
        f"`lab.fault.{fault.mode}({', '.join(arguments)})` or `{shlex.join(words)}`. "
        "If you mean only other services, name them in `peers`"
    )
