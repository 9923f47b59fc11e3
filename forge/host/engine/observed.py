"""Convert inspected containers and networks to the observed state of a lab's resources. No I/O.

A container's status gives its service's phase:

created            BROKEN: an interrupted run never started it
running            RUNNING
paused             STOPPED
restarting         STARTING
exited             STOPPED if Forge stopped it, else COMPLETED or FAILED by exit code; BROKEN if its
                   network is gone
dead, removing     BROKEN
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from forge.host.engine.labels import RESTART_POLICY, SPEC_HASH, key_of, owner_of
from forge.host.engine.models import ContainerExit, ContainerInfo, NetworkInfo
from forge.plan.details import NO_DETAIL, Detail, Mark, detail_of, reported
from forge.plan.values import EndedRun, Key, Observed, Owner, Phase

_DEFAULT_BRIDGE = "bridge"
"""Docker's default network. Docker creates it again at every start, and attaches containers to it by name."""

_PODMAN_RESTART_S = 10.0
"""How many seconds after its exit a Podman container may still count as restarting.

Podman restarts a container at once, so one that is still down after this long will stay down.
"""


def observe_service(
    key: Key,
    container: ContainerInfo,
    networks: Collection[NetworkInfo] | None = None,
    last_exit: int | None = None,
) -> Observed:
    """Convert an inspected container to the observed state of a service.

    Args:
        networks: The engine's networks, which show when it started and whether the container's is gone.
        last_exit: The exit code of the previous run, for a container that has restarted.
    """
    phase, detail = _phase(container, networks)
    has_exited = not container.is_up and container.started_at is not None
    return Observed(
        key=key,
        owner=owner_of(container.labels),
        fingerprint=container.labels.get(SPEC_HASH),
        phase=phase,
        id=container.id,
        pid=container.state.pid or None,
        started_at=container.started_at,
        ended_at=container.finished_at if has_exited else None,
        restarts=container.restarts,
        exit_code=container.state.exit_code if has_exited and last_exit is None else last_exit,
        address=container.address,
        detail=detail,
        image_id=container.image_id,
        volumes=container.volumes,
        tmpfs=container.tmpfs,
        has_engine_restarted=has_exited and (container.finished_at or 0.0) < _engine_start(networks or ()),
    )


def ended_runs(container: ContainerInfo, exits: Sequence[ContainerExit]) -> tuple[EndedRun, ...]:
    """Return a container's earlier runs that ended in an automatic restart.

    A manual start resets the engine's restart count, so runs before it are left out.
    """
    known = [one for one in exits[-container.restarts :] if one.started_ns]
    return tuple(EndedRun(one.started_ns / 1e9, (one.at_ns - one.started_ns) / 1e9) for one in known)


def observe_network(key: Key, network: NetworkInfo) -> Observed:
    labels = network.labels
    return Observed(key, owner_of(labels), labels.get(SPEC_HASH), Phase.PRESENT, id=network.id)


def infer_podman_status(container: ContainerInfo, now: float) -> ContainerInfo:
    """Return a Podman container with its status corrected to `restarting` or `exited`, as in Docker.

    Podman has no `restarting` status, and may report `created` for a container that has run.
    """
    if container.status not in ("exited", "created") or container.started_at is None:
        return container
    policy = container.restart_policy.partition(":")[0]
    will_restart = policy != "no" and (policy != "on-failure" or bool(container.state.exit_code))
    is_recent = now - (container.finished_at or 0.0) < _PODMAN_RESTART_S
    restarting = will_restart and is_recent and not container.stopped_by_user
    return replace(container, status="restarting" if restarting else "exited")


def is_marked_stopped(container: ContainerInfo) -> bool:
    """Return whether a container is known to have been stopped on purpose, and not to have exited by itself.

    Podman reports that. Docker does not, so there only a stop by Forge is recognized, which changes the
    container's restart policy as a mark (`containers.stopped_policy`).
    """
    policy = container.restart_policy
    return container.stopped_by_user or container.labels.get(RESTART_POLICY, policy) != policy


def match_keys[T: (ContainerInfo, NetworkInfo)](
    kind: str, objects: Iterable[T], owner: Owner, names: Mapping[Key, str]
) -> dict[Key, T]:
    """Return the container or network that stands for each of a lab's resources of one *kind*, by key.

    The best match carries *owner*'s id and the resource's key in its labels. The next has the name that
    *names* gives for the key, whoever owns it. The last belongs to a lab with the same name but another id,
    which reveals a second checkout of the lab.
    """
    keys = {name: key for key, name in names.items() if key.kind == kind}
    best: dict[Key, tuple[int, T]] = {}
    for item in objects:
        holder, key = owner_of(item.labels), key_of(item.labels)
        if holder and key and key.kind == kind and holder.environment_id == owner.environment_id:
            rank = 2
        elif item.name in keys:
            rank, key = 1, keys[item.name]
        elif holder and key and key.kind == kind and holder.environment == owner.environment:
            rank = 0
        else:
            continue
        if key not in best or best[key][0] < rank:
            best[key] = rank, item
    return {key: item for key, (_, item) in best.items()}


def _phase(container: ContainerInfo, networks: Collection[NetworkInfo] | None) -> tuple[Phase, Detail]:
    match container.status:
        case "running":
            return Phase.RUNNING, NO_DETAIL
        case "paused":
            return Phase.STOPPED, Detail(Mark.PAUSED)
        case "restarting":
            return Phase.STARTING, Detail(Mark.RESTARTING)
        case "exited":
            return _exited_phase(container, networks)
        case "created":
            return Phase.BROKEN, Detail(Mark.NEVER_STARTED)
        case other:
            return Phase.BROKEN, detail_of(Mark.OTHER_STATUS, other)


def _exited_phase(container: ContainerInfo, networks: Collection[NetworkInfo] | None) -> tuple[Phase, Detail]:
    state = container.state
    detail = Detail(Mark.OUT_OF_MEMORY) if state.oom_killed else reported(state.error or "")
    if networks is not None and _lost_network(container, networks):
        return Phase.BROKEN, Detail(Mark.NETWORK_GONE)
    if is_marked_stopped(container):
        return Phase.STOPPED, detail
    return (Phase.FAILED if state.exit_code else Phase.COMPLETED), detail


def _lost_network(container: ContainerInfo, existing: Collection[NetworkInfo]) -> bool:
    if not container.networks:
        return container.network_mode not in ("host", "none")
    ids = {network.id for network in existing}
    for name, attached in container.networks.items():
        # Some Podman versions report a network's name as its id.
        if name != _DEFAULT_BRIDGE and attached.network_id not in (None, "", name, *ids):
            return True
    return False


def _engine_start(networks: Iterable[NetworkInfo]) -> float:
    """Return the Unix time at which Docker last started, or 0 if its networks do not show that."""
    return next((network.created_at for network in networks if network.name == _DEFAULT_BRIDGE), 0.0)
