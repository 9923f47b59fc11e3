"""Apply the latency and loss of links and network faults to KIND nodes and service containers, with `tc`.

`runtime/.links.json` remembers each container's traffic classes, and a hash of the rules that `tc` printed
after they were applied. A node has drifted if `tc` later prints anything else. The output is therefore never
parsed into rules, and may differ between versions of iproute2.
"""

import hashlib
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.engine import Engine, EngineError, kernel
from forge.host.engine.helper_images import NFT, TC
from forge.host.engine.models import ContainerInfo
from forge.host.links import host_peer, refusal_shells, tc
from forge.host.links.addresses import run_of
from forge.host.links.applied import Applied, classes_file
from forge.host.links.call_watch import ContainerCallWatch
from forge.host.links.refusals import ContainerRefusals, Containers
from forge.host.links.watch_lock import watching
from forge.plan.faults.links import END_KINDS, INBOUND_MODULES, Paths, Refusal, Topology
from forge.plan.faults.records import HOST
from forge.plan.interfaces.calls import CallWatch
from forge.plan.values import Key
from forge.threads import parallel_map
from praxis_frozen import Frozen


class Member(Frozen):
    """A running container of the lab, with its applied and its wanted `tc` traffic classes."""

    end: Key
    container: ContainerInfo
    applied: Applied
    classes: tuple[tc.TrafficClass, ...]

    @property
    def run(self) -> str:
        return run_of(self.container)


_NETWORK = Key("network", "lab")


class ContainerLinks:
    """Applies a lab's network links and faults to its containers as `tc` rules, and checks them for drift.

    *images* returns images that contain `tc`, which a service's own image may lack.
    """

    def __init__(self, state_dir: Path, engine: Engine, images: Callable[[], Sequence[str]]) -> None:
        self._state_dir = state_dir
        self._file = classes_file(state_dir)
        self._refusals = ContainerRefusals(state_dir, engine)
        self._engine = engine
        self._images = images
        self._found_image = ""
        self._lock = threading.Lock()

    def prepare(self, paths: Paths) -> None:
        if any(sender.kind == receiver.kind == "service" for sender, receiver in paths):
            self._image()

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> Sequence[str]:  # noqa: ARG002 - tc does both
        self._require_local_bridge(wanted, service)
        self._image()
        return ()

    def _require_local_bridge(self, wanted: Topology, service: Key) -> None:
        running = (one for end, one in self._containers(wanted) if end == service and one.is_up)
        host_peer.require_local_bridge(self._engine, service, next(running, None))

    def should_hold_at_target(self, wanted: Topology, target: Key) -> bool:
        others = [one for end, one in self._containers(wanted) if end.kind == "service" and end != target]
        if all(one.restart_policy == "no" for one in others):
            return False
        missing = kernel.missing_modules(self._engine, [self._image()])
        return missing is not None and missing.isdisjoint(INBOUND_MODULES)

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:
        containers = self._containers(wanted)
        self._apply_classes(self._members(wanted, containers), verify)
        self._refusals.apply(wanted.refusals, containers, verify)

    def _apply_classes(self, members: Sequence[Member], verify: Collection[Key]) -> None:
        known = {m.container.name: m.applied for m in members if m.applied.classes}
        # A container that has restarted has lost its rules, so they are set again even if they are unchanged.
        changing = {
            m.container.name: m
            for m in members
            if m.classes != m.applied.classes
            or (m.classes and m.run != m.applied.run)
            or (m.end in verify and m.end.kind == "cluster")
        }
        self._write(
            known | {name: Applied(classes=m.classes or m.applied.classes) for name, m in changing.items()}
        )
        self._write(known | dict(zip(changing, parallel_map(self._change, changing.values()), strict=True)))

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        members = [member for member in self._members(wanted, self._containers(wanted)) if member.classes]
        intact = parallel_map(self._is_intact, members)
        found = {}
        for member, is_intact in zip(members, intact, strict=True):
            name = member.container.name
            lost = f"{name} has no rules for it" if member.run != member.applied.run else ""
            for tc_class in member.classes:
                peer = Key.parse(tc_class.peer)
                # The peer's own rules cut this pair both ways, so this container may restart without its.
                if (peer, member.end) in wanted.held and (member.end, peer) not in wanted.held:
                    continue
                if not is_intact or not any(_covers(old, tc_class) for old in member.applied.classes):
                    why = f"the tc rules of {name} {'are out of date' if is_intact else 'were changed'}"
                    found[frozenset((member.end, peer))] = lost or why
        return found

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:  # noqa: ARG002 - a queue counts from its creation
        pairs = set(map(frozenset, paths))
        for member in self._members(wanted, self._containers(wanted)):
            classes = [
                c for c in member.applied.classes if frozenset((member.end, Key.parse(c.peer))) in pairs
            ]
            counters = self._run(member, tc.COUNTERS)[0] if classes else ""
            if any(tc.has_packets(counters, tc_class) for tc_class in classes):
                return True
        return False

    def prepare_refusal(self, wanted: Topology, refusal: Refusal) -> Sequence[str]:
        if HOST in refusal.peers:
            self._require_local_bridge(wanted, refusal.target)
        NFT.ensure(self._engine)
        return ()

    def refusal_lapse(self, wanted: Topology, refusal: Refusal) -> str:
        return self._refusals.lapse(refusal, self._containers(wanted))

    def has_refused(self, wanted: Topology, refusal: Refusal, since: float) -> bool:  # noqa: ARG002 - a rule counts from its creation
        return self._refusals.has_hit(refusal, self._containers(wanted))

    @contextmanager
    def watch_calls(self, wanted: Topology) -> Iterator[CallWatch]:
        ends = [key for key in wanted.names if key.kind in END_KINDS]
        watch = ContainerCallWatch(self._engine, ends, lambda: self._containers(wanted))
        with watching(self._state_dir), refusal_shells.keeping(self._state_dir), closing(watch):
            watch.start()
            yield watch

    def _containers(self, wanted: Topology) -> Containers:
        """Return the lab's node and service containers, running or not.

        Only containers on the lab's network count, because another lab's cluster may have the same name.
        """
        network = wanted.names.get(_NETWORK)
        ends = {(key.kind, name): key for key, name in wanted.names.items()}
        listed = self._engine.containers(("network", network)) if network else []
        found = []
        for container in sorted(listed, key=lambda one: one.name):
            cluster = container.labels.get(nodes.CLUSTER)
            end = ends.get(("cluster", cluster) if cluster else ("service", container.name))
            if end and container.labels.get(nodes.ROLE) != "external-load-balancer":
                found.append((end, container))
        return found

    def _members(self, wanted: Topology, found: Containers) -> list[Member]:
        """Return the running containers among *found*, with their applied and wanted `tc` rules.

        Paused services are included.
        """
        interfaces: dict[Key, list[tc.Interface]] = {}
        for end, container in found:
            interfaces.setdefault(end, []).append(_interface(container, wanted.names[_NETWORK]))
        known = self._file.read()
        return [
            Member(end, container, applied, classes_of(end, container, wanted, interfaces, applied))
            for end, container in found
            if (container.is_up if end.kind == "service" else container.status == "running")
            for applied in (known.get(container.name, Applied()),)
        ]

    def _is_intact(self, member: Member) -> bool:
        """Return whether a container still has the `tc` rules that were last applied.

        A service counts as intact unless it has restarted, because reading its rules would start a helper
        container.
        """
        if member.run != member.applied.run:
            return False
        return member.end.kind == "service" or self._execute(member, "") == member.applied.shown

    def _change(self, member: Member) -> Applied:
        script = tc.script(member.applied.classes if self._is_intact(member) else None, member.classes)
        if not script:
            return member.applied
        shown = self._execute(member, script)
        return Applied() if shown is None else Applied(member.run, shown, member.classes)

    def _execute(self, member: Member, script: str) -> str | None:
        """Run a `tc` script for a container, and return a hash of the rules that it has afterwards.

        Returns None if the script failed because the container has just ended. Raises OperationFailed FG0827
        for any other failure.
        """
        container = member.container
        output, error = self._run(member, f"set -e\n{script}{tc.SHOW}")
        if not error:
            return hashlib.sha256(tc.stable(output).encode()).hexdigest()
        now = self._engine.container(container.id)
        if now is None or not now.is_up or now.started_at != container.started_at:
            return None
        raise OperationFailed(
            "FG0827",
            f"cannot manage the tc rules of {container.name}",
            why=error.splitlines()[-1],
            hint="run `praxis-forge doctor`, which lists missing kernel modules",
        )

    def _run(self, member: Member, script: str) -> tuple[str, str]:
        """Run a shell script in a container's network namespace, and return its output and error message.

        The message is "" on success. The script runs in a KIND node itself, or in a helper container beside a
        service.
        """
        container = member.container
        if member.end.kind == "cluster":
            done = self._engine.exec(container.id, ("sh", "-c", script))
            return done.out, "" if done.code == 0 else done.err.strip() or "tc did not finish"
        network = f"container:{container.id}"
        try:
            return kernel.run_as_admin(self._engine, self._image(), network, script, container.pod), ""
        except EngineError as error:
            return "", error.reason

    def _image(self) -> str:
        with self._lock:
            if not self._found_image:
                given = self._images()
                self._found_image = given[0] if given else TC.ensure(self._engine)
            return self._found_image

    def _write(self, known: Mapping[str, Applied]) -> None:
        self._file.write({name: one for name, one in known.items() if one.classes})


def classes_of(
    end: Key,
    container: ContainerInfo,
    wanted: Topology,
    interfaces: Mapping[Key, Sequence[tc.Interface]],
    applied: Applied,
) -> tuple[tc.TrafficClass, ...]:
    """Return the `tc` traffic classes that a container needs to impair its traffic as *wanted*.

    *interfaces* has the addresses of the other containers.
    """
    if HOST in wanted.ends:
        interfaces = {**interfaces, HOST: host_peer.interfaces(container)}
    senders = [peer for target, peer in wanted.held if target == end]
    return tc.classes(end, wanted.paths, interfaces, applied.classes, also_from=senders)


def _interface(container: ContainerInfo, network: str) -> tc.Interface:
    found = container.networks.get(network)
    if found is None or not container.is_up:
        return tc.Interface(ipv4=container.address or "")
    return tc.Interface(found.mac_address or "", found.ip_address or "", found.global_ipv6_address or "")


def _covers(old: tc.TrafficClass, tc_class: tc.TrafficClass) -> bool:
    """Return whether the applied class *old* does everything that *tc_class* asks for.

    Extra selectors, left from a peer's containers that have since stopped, do not count as drift.
    """
    has_selectors = {*old.ipv4} >= {*tc_class.ipv4} and {*old.ipv6} >= {*tc_class.ipv6}
    return has_selectors and replace(old, ipv4=tc_class.ipv4, ipv6=tc_class.ipv6) == tc_class
