"""Apply `fault refuse` to service containers: reject new connections, and then reset the open ones.

All rules are in the target's network namespace, so a caller may crash and restart without escaping them.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.errors import OperationFailed
from forge.host.engine import Engine, EngineError
from forge.host.engine.helper_images import NFT
from forge.host.engine.models import ContainerInfo
from forge.host.engine.shell import Shell
from forge.host.links import host_peer, nft, nft_image, refusal_shells
from forge.host.links.addresses import addresses_on, may_move, run_of, subnets_of
from forge.host.links.applied import AppliedRefusal, refusals_file
from forge.host.links.resets import SOCKET_TABLES, Resets, reset_connections
from forge.plan.faults.links import Refusal
from forge.plan.faults.records import HOST
from forge.plan.network import sockets
from forge.plan.values import Key
from forge.threads import parallel_map

type Containers = Sequence[tuple[Key, ContainerInfo]]
"""A lab's containers, running or not, each with the service or cluster to which it belongs."""

_WORKERS = 8


class ContainerRefusals:
    """Sets, checks and removes the rules of a lab's `refuse` faults."""

    def __init__(self, state_dir: Path, engine: Engine) -> None:
        self._file = refusals_file(state_dir)
        self._engine = engine
        self._shell_beside = partial(refusal_shells.borrowed, state_dir, engine)

    def apply(self, wanted: Collection[Refusal], containers: Containers, verify: Collection[Key]) -> None:
        """Make the containers refuse what is *wanted*, and nothing else. Raises OperationFailed FG0829.

        The refusals of the targets in *verify* are applied again even if they are unchanged.
        """
        known = self._file.read()
        names = {refusal.name for refusal in wanted}
        for name in known.keys() - names:
            self._remove(name, known.pop(name), containers)
            self._file.write(known)
        changing = {}
        for refusal in wanted:
            target = _running(refusal.target, containers)
            if target is None:
                continue
            before = known.get(refusal.name, AppliedRefusal(target.name))
            callers = self._callers(refusal, target, containers)
            if (before.run, before.callers) != (run_of(target), callers) or refusal.target in verify:
                changing[refusal.name] = target
                known[refusal.name] = AppliedRefusal(target.name, "", callers, before.hits)
        if not changing:
            return
        # The file comes first, so that a restore finds the rules even if Forge is killed meanwhile.
        self._file.write(known)
        results = parallel_map(
            lambda name: self._refuse(name, changing[name], known[name]), [*changing], _WORKERS
        )
        self._file.write(known | dict(zip(changing, results, strict=True)))

    def lapse(self, refusal: Refusal, containers: Containers) -> str:
        applied = self._file.read().get(refusal.name)
        target = _running(refusal.target, containers)
        # A target that is down accepts no connection either.
        if target is None:
            return ""
        if applied is None or not applied.run:
            return f"its injection into {target.name} did not finish"
        if applied.run != run_of(target):
            return f"{target.name} has restarted, which removed its rules"
        for end, container in containers:
            addresses = addresses_on(container, target.networks) if end in refusal.peers else ()
            if not all(map(applied.callers.includes, addresses)):
                return f"{container.name} has a new address, which is not refused"
        return ""

    def has_hit(self, refusal: Refusal, containers: Containers) -> bool:
        applied = self._file.read().get(refusal.name)
        target = _running(refusal.target, containers)
        if applied is None:
            return False
        if applied.hits or target is None:
            return bool(applied.hits)
        return nft.refused_count(self._run(target, nft.show_script(nft.table_of(refusal.name)))) > 0

    def _callers(self, refusal: Refusal, target: ContainerInfo, containers: Containers) -> nft.Callers:
        """Return the addresses that a fault must refuse.

        If a peer may come back at another address, these are all addresses of the target's networks except
        those that others hold now.
        """
        networks = target.networks.keys()
        machine = host_peer.addresses(target)
        peers = [container for end, container in containers if end in refusal.peers]
        refused = set(machine) if HOST in refusal.peers else set()
        for peer in peers:
            refused.update(addresses_on(peer, networks))
        subnets = subnets_of(target)
        spared: set[str] = set()
        if refusal.is_for_all:
            spared = set(machine)
            refused.update(subnets)
        elif any(may_move(peer, networks) for peer in peers):
            spared = {*machine, *self._taken_addresses(networks)} - refused
            refused.update(subnets)
        outside_of = subnets if HOST in refusal.peers else ()
        return nft.Callers(tuple(sorted(refused)), tuple(sorted(spared)), tuple(machine), outside_of)

    def _taken_addresses(self, networks: Collection[str]) -> list[str]:
        """Return the addresses of all containers on these networks, including those of other projects."""
        found = []
        for container in self._engine.containers(*(("network", name) for name in networks)):
            found += addresses_on(container, networks)
        return found

    def _refuse(self, name: str, target: ContainerInfo, pending: AppliedRefusal) -> AppliedRefusal:
        NFT.ensure(self._engine)
        hits = pending.hits
        try:
            with self._shell_beside(target, sees_processes=True) as shell:
                hits += nft.refused_count(shell.run(nft.refuse_script(nft.table_of(name), pending.callers)))
                resets = _reset(shell, pending.callers)
            hits += resets.count
            for sidecar in self._sidecars(target) if resets.problem else ():
                with self._shell_beside(sidecar, sees_processes=True) as shell:
                    resets = _reset(shell, pending.callers)
                hits += resets.count
        except EngineError as error:
            resets = Resets(0, error.reason)
        if resets.problem and self._still_runs(target):
            raise _failure(f"cannot reset and refuse the connections to {target.name}", resets.problem)
        return replace(pending, run=run_of(target), hits=hits)

    def _sidecars(self, target: ContainerInfo) -> list[ContainerInfo]:
        """Return the running containers that use the target's network, whose listeners count as its own."""
        modes = (f"container:{target.id}", f"container:{target.name}")
        running = [one for one in self._engine.containers() if one.is_up]
        return [one for one in running if one.network_mode in modes and one.image != nft_image.IMAGE]

    def _remove(self, name: str, applied: AppliedRefusal, containers: Containers) -> None:
        for _, container in containers:
            if container.name == applied.container and container.is_up:
                self._run(container, nft.remove_script(nft.table_of(name)), may_lack_nft=not applied.run)

    def _run(self, container: ContainerInfo, script: str, *, may_lack_nft: bool = False) -> str:
        """Run a script in a container's network namespace, and return its output, or "" if it has ended.

        With *may_lack_nft*, the script is skipped on a kernel without nftables. A fault that has failed there
        must still be able to end.
        """
        NFT.ensure(self._engine)
        check = "nft list tables >/dev/null 2>&1 || exit 0\n" if may_lack_nft else ""
        try:
            with self._shell_beside(container) as shell:
                return shell.run(check + script)
        except EngineError as error:
            if self._still_runs(container):
                raise _failure(
                    f"cannot manage the nftables rules of {container.name}", error.reason
                ) from None
            return ""

    def _still_runs(self, container: ContainerInfo) -> bool:
        now = self._engine.container(container.id)
        return now is not None and now.is_up and run_of(now) == run_of(container)


def _running(target: Key, containers: Containers) -> ContainerInfo | None:
    return next((container for end, container in containers if end == target and container.is_up), None)


def _reset(shell: Shell, callers: nft.Callers) -> Resets:
    return reset_connections(
        lambda: sockets.parse_tables(shell.run(SOCKET_TABLES)),
        shell.run,
        lambda one: callers.includes(one.remote_address, one.remote_port),
    )


def _failure(what: str, why: str) -> OperationFailed:
    return OperationFailed("FG0829", what, why=why, hint="see `praxis-forge explain FG0829`")
