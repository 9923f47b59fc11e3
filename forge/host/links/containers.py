"""Apply the latency and loss of links and network faults to KIND nodes and service containers, with `tc`.

`runtime/.links.json` remembers each container's traffic classes, and a hash of the rules that `tc` printed
after they were applied. A node has drifted if `tc` later prints anything else. The output is therefore never
parsed into rules, and may differ between versions of iproute2.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated

from pydantic import Field, TypeAdapter, ValidationError

from forge import atomic
from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.engine import Engine, EngineError, kernel
from forge.host.engine.host_faults import applied_rules_file
from forge.host.engine.models import ContainerInfo
from forge.host.links import host_peer, tc, tool_image
from forge.plan.faults import HOST
from forge.plan.links import Paths, Topology
from forge.plan.values import Key


@dataclass(frozen=True, slots=True)
class Applied:
    """The traffic classes that were last set in one container.

    Attributes:
        run: The container's id and start time when the classes were set, or "" while they are being changed.
        shown: A hash of the rules that `tc` printed afterwards. It reveals drift on nodes.
    """

    run: str = ""
    shown: str = ""
    classes: Annotated[tuple[tc.TrafficClass, ...], Field(alias="lanes")] = ()  # its name in the file


@dataclass(frozen=True, slots=True)
class Member:
    """A running container of the lab, with its applied and its wanted `tc` traffic classes."""

    end: Key
    container: ContainerInfo
    applied: Applied
    classes: tuple[tc.TrafficClass, ...]

    @property
    def run(self) -> str:
        return f"{self.container.id} {self.container.started_at}"


_FILE = TypeAdapter(dict[str, Applied])


class ContainerLinks:
    """Applies a lab's network links and faults to its containers as `tc` rules, and checks them for drift.

    *images* returns images that contain `tc`, which a service's own image may lack.
    """

    def __init__(self, state_dir: Path, engine: Engine, images: Callable[[], Sequence[str]]) -> None:
        self._path = applied_rules_file(state_dir)
        self._engine = engine
        self._images = images
        self._found_image = ""
        self._lock = threading.Lock()

    def prepare(self, paths: Paths) -> None:
        if any(sender.kind == receiver.kind == "service" for sender, receiver in paths):
            self._image()

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> Sequence[str]:  # noqa: ARG002 - tc does both
        container = next((one.container for one in self._members(wanted) if one.end == service), None)
        host_peer.require_local_bridge(self._engine, service, container)
        self._image()
        return ()

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:
        members = self._members(wanted)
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
        with ThreadPoolExecutor() as pool:
            self._write(known | dict(zip(changing, pool.map(self._change, changing.values()), strict=True)))

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        members = [member for member in self._members(wanted) if member.classes]
        with ThreadPoolExecutor() as pool:
            intact = list(pool.map(self._is_intact, members))
        found = {}
        for member, is_intact in zip(members, intact, strict=True):
            name = member.container.name
            lost = f"{name} has no rules for it" if member.run != member.applied.run else ""
            for tc_class in member.classes:
                if not is_intact or not any(_covers(old, tc_class) for old in member.applied.classes):
                    why = f"the tc rules of {name} {'are out of date' if is_intact else 'were changed'}"
                    found[frozenset((member.end, Key.parse(tc_class.peer)))] = lost or why
        return found

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:  # noqa: ARG002 - a queue counts from its creation
        pairs = set(map(frozenset, paths))
        for member in self._members(wanted):
            classes = [
                c for c in member.applied.classes if frozenset((member.end, Key.parse(c.peer))) in pairs
            ]
            counters = self._run(member, tc.COUNTERS)[0] if classes else ""
            if any(tc.has_packets(counters, tc_class) for tc_class in classes):
                return True
        return False

    def _members(self, wanted: Topology) -> list[Member]:
        """Return the lab's running node and service containers, with their applied and wanted `tc` rules.

        Paused services are included. Only containers on the lab's network count, because another lab's
        cluster may have the same name.
        """
        network = wanted.names.get(Key("network", "lab"))
        ends = {(key.kind, name): key for key, name in wanted.names.items()}
        found: list[tuple[Key, ContainerInfo]] = []
        interfaces: dict[Key, list[tc.Interface]] = {}
        for container in sorted(
            self._engine.containers(("network", network)) if network else (), key=lambda c: c.name
        ):
            cluster = container.labels.get(nodes.CLUSTER)
            end = ends.get(("cluster", cluster) if cluster else ("service", container.name))
            if end and container.labels.get(nodes.ROLE) != "external-load-balancer":
                found.append((end, container))
                interfaces.setdefault(end, []).append(_interface(container, str(network)))
        known = self._read()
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
        try:
            return kernel.run_as_admin(self._engine, self._image(), f"container:{container.id}", script), ""
        except EngineError as error:
            return "", error.reason

    def _image(self) -> str:
        with self._lock:
            if not self._found_image:
                given = self._images()
                self._found_image = given[0] if given else tool_image.ensure(self._engine)
            return self._found_image

    def _read(self) -> dict[str, Applied]:
        try:
            return _FILE.validate_json(self._path.read_bytes())
        except (OSError, ValidationError):
            return {}

    def _write(self, known: Mapping[str, Applied]) -> None:
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            impaired = {name: one for name, one in known.items() if one.classes}
            atomic.write(self._path, _FILE.dump_json(impaired, by_alias=True))
        except OSError as error:
            raise OperationFailed("FG0827", f"cannot write {self._path}", why=str(error)) from error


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
    return tc.classes(end, wanted.paths, interfaces, applied.classes)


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
