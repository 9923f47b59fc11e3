"""Create, observe and remove a lab's services, networks and volumes on Docker or Podman."""

import os
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from forge.errors import ForgeError, OperationFailed
from forge.host.copied_files import CopiedFiles
from forge.host.engine import (
    clock,
    commands,
    containers,
    health,
    helper_images,
    kernel,
    labels,
    logs,
    networks,
    remote,
    volumes,
)
from forge.host.engine.client import Engine
from forge.host.engine.create_args import HostUser
from forge.host.engine.disks import EngineDisks
from forge.host.engine.listening import listening_ports
from forge.host.engine.models import ContainerInfo, NetworkInfo
from forge.host.engine.observed import (
    ended_runs,
    infer_podman_status,
    match_keys,
    observe_network,
    observe_service,
)
from forge.host.engine.ports import find_holders
from forge.host.images import pull
from forge.host.links.applied import has_host_fault
from forge.host.links.watch_lock import is_watched
from forge.host.system import cpu_waits
from forge.plan.interfaces.host import (
    AS_SERVICE,
    CommandSettings,
    EngineMachine,
    LogLine,
    NetworkUsage,
    ServiceCommand,
)
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import HealthCheck, ImageResource, NetworkResource, ServiceResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.probes.result import ProbeResult
from forge.threads import IMPORT_LOCK, in_background

if TYPE_CHECKING:
    from forge.plan.data_safety.folders import FolderWriter
    from forge.spec.compose.project import ProjectIdentity

_FRESH_S = 1.0
"""For how many seconds a health check may reuse a container's last `docker inspect` result."""


class ContainerHost:
    """Runs a lab's services as Docker or Podman containers, and manages their networks and volumes.

    A service with `inheritHostGroup` joins the Unix group that owns *state_dir*.
    """

    def __init__(self, state_dir: Path, engine: Engine) -> None:
        self._inspected: dict[str, tuple[float, ContainerInfo]] = {}
        self._state_dir = state_dir
        self._engine = engine
        self.disks = EngineDisks(engine, lambda: engine.is_rootless)

    @property
    def runtime(self) -> str:
        return self._engine.runtime

    def describe(self) -> str:
        return self._engine.describe()

    def other_machine(self) -> EngineMachine | None:
        template = "{{.KernelVersion}} {{.MemTotal}} {{.CgroupVersion}}"
        if self._engine.is_podman:
            template = "{{.Host.Kernel}} {{.Host.MemTotal}} {{.Host.CgroupsVersion}}"
        with suppress(ForgeError, ValueError):  # an engine that does not say is taken to be local
            release, memory, cgroup = self._engine.info(template).split()
            if self._engine.remote_host or release != os.uname().release:
                return EngineMachine(int(memory), int(cgroup.removeprefix("v")))
        return None

    def check_refusals(self) -> ProbeResult:
        return helper_images.check_refusals(self._engine)

    def uses_nftables(self) -> bool:
        with suppress(ForgeError):  # Podman and older clients do not know the field
            return self._engine.info("{{.FirewallBackend.Driver}}").startswith("nftables")
        return False

    def has_selinux(self) -> bool:
        if self._engine.is_podman:
            return self._engine.info("{{.Host.Security.SELinuxEnabled}}") == "true"
        return "name=selinux" in self._engine.info("{{.SecurityOptions}}")

    def observe(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        engine = self._engine
        names = [name for key, name in wanted.items() if key.kind == "service"]
        named = [name for key, name in wanted.items() if key.kind == "volume"]
        images = {key: name for key, name in wanted.items() if key.kind == "image"}
        # These are not run in a thread pool. Python waits for a pool's threads at exit, even if nobody needs
        # this observation any more.
        stored = in_background(
            lambda: engine.volumes(f"{labels.ENVIRONMENT_ID}={owner.environment_id}", named)
        )
        listing = in_background(lambda: engine.containers(("label", labels.ENVIRONMENT_ID), names=names))
        inspecting = in_background(lambda: engine.image_ids(list(images.values())))
        all_networks = engine.networks()
        matched = match_keys("network", all_networks, owner, wanted)
        found = {key: observe_network(key, network) for key, network in matched.items()}
        image_ids = inspecting.result()
        for key, name in images.items():
            if name in image_ids:
                found[key] = Observed(key, None, None, Phase.PRESENT, id=image_ids[name])
        manifest_digest = cache(engine.manifest_digest)
        for key, container in match_keys("service", listing.result(), owner, wanted).items():
            current = self._with_current_image(container, image_ids.values(), manifest_digest)
            found[key] = self._observe_service(key, current, all_networks)
        for volume in volumes.observe(stored.result(), listing.result(), owner, wanted):
            cannot_have_size = volume.size == 0 and self.disks.why_no_size()
            found[volume.key] = replace(volume, size=None) if cannot_have_size else volume
        return found

    def observe_services(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        listing = self._engine.containers(("label", f"{labels.ENVIRONMENT_ID}={owner.environment_id}"))
        matched = match_keys("service", listing, owner, wanted)
        return {key: self._observe_service(key, container) for key, container in matched.items()}

    def _with_current_image(
        self,
        container: ContainerInfo,
        known: Collection[str],
        manifest_digest: Callable[[str, str], str | None],
    ) -> ContainerInfo:
        """Return the container with its image's new id, if only the image's attestations changed.

        That happens after a cached `docker build`, and must not count as a new image.
        """
        if not known or container.image_id in known or container.manifest is None:
            return container
        platform, digest = container.manifest
        if manifest_digest(container.image, platform) != digest:
            return container
        return replace(container, image_id=self._engine.image_id(container.image) or container.image_id)

    def unsupported(self, resource: object) -> ForgeError | None:
        engine = self._engine
        return remote.unsupported_error(engine, resource) or networks.missing_ipv6_error(engine, resource)

    def missing_modules(self, images: Sequence[str]) -> frozenset[str] | None:
        return kernel.missing_modules(self._engine, images)

    def survey(self, ports: Collection[tuple[str, int]]) -> NetworkUsage:
        return NetworkUsage(networks.used_subnets(self._engine), find_holders(self._engine, ports))

    def reserve_subnet(self, subnet: str, owner: Owner) -> bool:  # noqa: ARG002 - the engine refuses an overlap
        return True

    def create_network(self, key: Key, wanted: NetworkResource, owner: Owner, fingerprint: str) -> str:
        return networks.create(self._engine, key, wanted, owner, fingerprint)

    def remove_network(self, observed: Observed) -> None:
        networks.remove(self._engine, observed)

    def ensure_image(self, key: Key, wanted: ImageResource, progress: Progress, cancel: Cancel) -> str:  # noqa: ARG002 - part of the interface
        return pull.ensure_image(self._engine, wanted, progress, cancel)

    def ensure_volume(
        self, key: Key, name: str, owner: Owner, tmpfs: str | None = None, compose_name: str = ""
    ) -> None:
        volumes.ensure(self._engine, key, name, owner, tmpfs=tmpfs, compose_name=compose_name)

    def remove_volume(self, observed: Observed) -> None:
        if observed.size:
            self.disks.detach(observed.id)
        volumes.remove(self._engine, observed.id)

    def create_service(
        self, key: Key, wanted: ServiceResource, owner: Owner, fingerprint: str, cancel: Cancel
    ) -> str:
        host_user = self._host_user()
        return containers.create(
            self._engine, key, self._with_disks(wanted), owner, fingerprint, host_user, cancel
        )

    def _host_user(self) -> HostUser:
        self._state_dir.mkdir(parents=True, exist_ok=True)
        rootless = self.runtime if os.geteuid() and self._engine.is_rootless else None
        return HostUser.of(os.geteuid(), os.getegid(), self._state_dir.stat().st_gid, rootless)

    def _with_disks(self, wanted: ServiceResource) -> ServiceResource:
        images = self.disks.attach([mount.source for mount in wanted.mounts if mount.volume])
        return replace(wanted, mounts=(*wanted.mounts, *images))

    def start_service(self, observed: Observed, wanted: ServiceResource) -> None:
        self.disks.attach(observed.volumes.values())
        containers.start(self._engine, observed, wanted)

    def resume_service(self, observed: Observed) -> None:
        self.disks.attach(observed.volumes.values())
        containers.resume(self._engine, observed)

    def written_files(self, observed: Observed, *, with_temporary: bool = False) -> Collection[str]:
        copied = CopiedFiles(self._state_dir).paths(observed)
        written = containers.written_files(self._engine, observed, with_temporary=with_temporary)
        return [path for path in written if path not in copied]

    def stop_service(self, observed: Observed, grace_s: float | None = None) -> str:
        return containers.stop(self._engine, observed, grace_s)

    def pause_service(self, observed: Observed) -> None:
        containers.pause(self._engine, observed)

    def remove_service(
        self,
        observed: Observed,
        grace_s: float | None = None,
        *,
        keeps_files: bool = False,  # noqa: ARG002 - a container's layer goes with it
    ) -> str:
        return containers.remove(self._engine, observed, grace_s)

    def inspect_service(self, key: Key, container: str) -> Observed | None:
        found = self._engine.container(container)
        return None if found is None else self._observe_service(key, found)

    def _observe_service(
        self, key: Key, container: ContainerInfo, networks: Collection[NetworkInfo] | None = None
    ) -> Observed:
        self._inspected[container.id] = (time.monotonic(), container)
        if self._engine.is_podman:
            container = infer_podman_status(container, time.time())
        is_active = container.is_up or container.status == "restarting"
        shares_our_clock = cpu_waits.is_in_container(container.state.pid or 0, container.id)
        lead_s = self._engine.measure_clock() if is_active and not shares_our_clock else 0.0
        exits = self._engine.exits(container.id) if is_active and container.restarts else []
        last_code = exits[-1].code if exits and container.is_up else None
        observed = observe_service(key, container, networks, last_code)
        observed = replace(
            observed, ended_runs=ended_runs(container, exits), start_limit_s=health.start_limit_s(container)
        )
        return clock.on_our_clock(observed, lead_s)

    def listeners(self, service: Key) -> None:  # noqa: ARG002 - an engine does not know them
        return None

    def expected_listeners(self, service: Key, port: int) -> tuple[()]:  # noqa: ARG002 - likewise
        return ()

    def displaced_listeners(self, service: Key) -> tuple[()]:  # noqa: ARG002 - likewise
        return ()

    def last_listeners(self, service: Key) -> None:  # noqa: ARG002 - an engine does not know them
        return None

    def listening_ports(self, observed: Observed) -> set[int] | None:
        _, container = self._inspected.get(observed.id, (0.0, None))
        # On the host network, the container's socket tables list the ports of every program on the machine.
        if container is not None and container.network_mode == "host":
            return set()
        return listening_ports(self._engine, observed)

    def export_addresses(self, service: Key, addresses: Sequence[tuple[str, int]]) -> None:
        """Do nothing, because `tc` delays any connection to a container."""

    def expect_services(self, services: Mapping[str, object], declared: Sequence[str], owner: Owner) -> None:
        """Do nothing, because a container's localhost never leads to another program."""

    def abandon_services(self, names: Sequence[str]) -> None:
        """Do nothing, as in `expect_services`."""

    def offer_ports(self, service: Key) -> None:
        """Do nothing, because only a container's published ports can be reached on localhost."""

    def folder_writers(self, projects: Collection[ProjectIdentity]) -> list[FolderWriter]:
        with IMPORT_LOCK:
            from forge.host.engine.folder_writers import folder_writers

        return list(folder_writers(self._engine, projects))

    def cpu_wait_s(self, observed: Observed) -> float:
        if observed.pid is None or not cpu_waits.is_in_container(observed.pid, observed.id):
            return 0.0
        return cpu_waits.cpu_wait_s(observed.pid)

    def effective_check(self, observed: Observed, check: HealthCheck) -> HealthCheck:
        return health.with_image_check(self._engine, observed, check)

    def probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        inspected_at, container = self._inspected.get(observed.id, (0.0, None))
        is_recent = time.monotonic() - inspected_at < _FRESH_S
        known = container if is_recent else None
        return health.probe(self._engine, observed, wanted, check, known, self._needs_probe_port)

    def _needs_probe_port(self, container_name: str) -> bool:
        return is_watched(self._state_dir) or has_host_fault(self._state_dir, container_name)

    def logs(
        self,
        observed: Observed,
        *,
        tail: int | None = None,
        since: float | None = None,
        follow: bool = False,
        cancel: Cancel | None = None,
    ) -> Iterator[LogLine]:
        return logs.read(self._engine, observed, tail=tail, since=since, follow=follow, cancel=cancel)

    def exec(
        self,
        observed: Observed,
        command: Collection[str],
        *,
        tty: bool,
        settings: CommandSettings = AS_SERVICE,
    ) -> int:
        container = self._engine.container(observed.id)
        if container is None or container.status != "running":
            raise OperationFailed(
                "FG0314",
                f"cannot run a command in {observed.key}",
                why=f"its container is {container.status if container else 'gone'}",
                hint=f"start it first: praxis-forge service start {observed.key.name}",
                changed=False,
            )
        return commands.execute(self._engine, observed, command, settings, tty=tty)

    def run_once(self, wanted: ServiceResource, owner: Owner, *, tty: bool, keep: bool) -> int:
        host_user = self._host_user()
        return commands.run_once(self._engine, self._with_disks(wanted), owner, host_user, tty=tty, keep=keep)

    def one_offs(self, owner: Owner) -> Sequence[Observed]:
        return commands.one_offs(self._engine, owner)

    def remove_one_off(self, observed: Observed) -> None:
        commands.remove_one_off(self._engine, observed.id)

    def service_command(self, observed: Observed, command: Collection[str]) -> ServiceCommand:
        return ServiceCommand(tuple(self._engine.argv("exec", observed.id, *command)), dict(os.environ), ".")

    def release(self) -> None:
        """Do nothing, because a stopped lab on a container engine has no helper process to end."""

    def close(self, owner: Owner) -> None:
        self.disks.detach_kept(owner)
