"""Interface to the runtime that hosts networks and services: a container engine or the embedded one."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from forge.errors import ForgeError
from forge.plan.interfaces.disks import Disks
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.network.expected import ExpectedService
from forge.plan.network.listeners import Listener
from forge.plan.resources import (
    HealthCheck,
    ImageResource,
    NetworkResource,
    Secret,
    ServiceResource,
)
from forge.plan.values import Key, Observed, Owner
from forge.probes.result import ProbeResult
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.plan.data_safety.folders import FolderWriter
    from forge.spec.compose.project import ProjectIdentity

LINES_LOST = "[lines lost: the log was rotated before they were read]"


class PortHolder(Frozen):
    """The container or process that listens on a host port.

    Attributes:
        holder: A description of the listener, such as `container old-edge`, `process 4711 (nginx)` or
            `another process`.
        owner, key: The listener's lab and resource key, if it is a Forge resource.
    """

    bind: str
    port: int
    holder: str
    owner: Owner | None = None
    key: Key | None = None


class NetworkUsage(Frozen):
    """The subnets and ports that are already in use on the host, as `Host.survey` found them.

    `subnets` maps each CIDR to a description of its user: a route, an engine network or a lab. `ports` has
    the listeners on the ports that the caller asked about.
    """

    subnets: Mapping[str, str]
    ports: tuple[PortHolder, ...] = ()


@dataclass(slots=True, unsafe_hash=True)  # a frozen one takes several times as long to make
class LogLine:
    """A line of a service's log.

    Attributes:
        at: Unix seconds.
        stream: `stdout` or `stderr`.
        run: A token that changes on each start of the service, to distinguish identical lines from different
            runs.
    """

    service: str
    at: float
    stream: str
    text: str
    run: str = ""


class ServiceCommand(Frozen):
    """A command line for this machine that runs a command with a service's environment and mounts."""

    argv: tuple[str, ...]
    env: Mapping[str, str] = field(repr=False)
    cwd: str


class CommandSettings(Frozen):
    """The settings that `exec` and `run` override for one command in a service."""

    env: Mapping[str, Secret] = field(default_factory=dict)
    user: str | None = None
    working_dir: str | None = None


AS_SERVICE = CommandSettings()


class EngineMachine(Frozen):
    """A VM or remote machine that runs the containers.

    Attributes:
        memory: The machine's total memory, in bytes.
        cgroup: The machine's cgroup version, 1 or 2.
    """

    memory: int
    cgroup: int


class Host(Protocol):
    """The runtime that holds a lab's networks, volumes and services: an engine, or local processes."""

    @property
    def runtime(self) -> str:
        """The runtime's name, such as `docker` or `embedded`."""
        ...

    @property
    def disks(self) -> Disks:
        """The adapter that creates fixed-size disks for named volumes, and injects disk faults."""
        ...

    def describe(self) -> str:
        """Return the engine's name and version. Raises ToolMissing if it is unreachable."""
        ...

    def other_machine(self) -> EngineMachine | None:
        """Describe the VM or remote machine that runs the containers, or return None if they run here."""
        ...

    def check_refusals(self) -> ProbeResult:
        """Say whether `fault refuse` can work here, and how Forge knows that, without changing anything."""
        ...

    def uses_nftables(self) -> bool:
        """Whether Docker writes its firewall rules with nftables, and not with iptables."""
        ...

    def has_selinux(self) -> bool:
        """Whether SELinux is in force, so that containers can read only mounts that are labelled for them."""
        ...

    def observe(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        """Return resources that have the owner's label or a desired name, without starting anything.

        `wanted` maps keys to network, volume and container names or image references. Images are reported
        only if desired and present. Raises ToolMissing.
        """
        ...

    def observe_services(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        """Return the live state of only the lab's services, which is faster than `observe`.

        The services' images and networks are not looked up.
        """
        ...

    def unsupported(self, resource: object) -> ForgeError | None:
        """Return the error that says why this host cannot run the resource, or None if it can.

        `up` asks first, so that it fails before any change.
        """
        ...

    def missing_modules(self, images: Sequence[str]) -> frozenset[str] | None:
        """Return the kernel modules that links need and the host lacks, or None if that is unknown.

        *images* are images that contain `tc`, which the check may use.
        """
        ...

    def survey(self, ports: Collection[tuple[str, int]]) -> NetworkUsage:
        """Report the subnets in use and the listeners on the given (bind address, port) pairs."""
        ...

    def reserve_subnet(self, subnet: str, owner: Owner) -> bool:
        """Reserve a subnet for this lab. Returns False if another lab on this machine already has it.

        Only the embedded runtime keeps reservations. With a container engine, the result is always True.
        """
        ...

    def create_network(self, key: Key, wanted: NetworkResource, owner: Owner, fingerprint: str) -> str:
        """Create a labelled network and return its id.

        Raises NotOurs if the name is taken, OperationFailed if the subnet is.
        """
        ...

    def remove_network(self, observed: Observed) -> None:
        """Remove the network by id, if present, waiting briefly for endpoints to detach."""
        ...

    def ensure_image(self, key: Key, wanted: ImageResource, progress: Progress, cancel: Cancel) -> str:
        """Return the image's id, pulling it if the policy allows. Raises OperationFailed if unavailable."""
        ...

    def ensure_volume(
        self, key: Key, name: str, owner: Owner, tmpfs: str | None = None, compose_name: str = ""
    ) -> None:
        """Create a named volume unless it exists, with *compose_name* as a label. Raises OperationFailed."""
        ...

    def remove_volume(self, observed: Observed) -> None:
        """Delete a volume and its data. Succeeds if it is already gone."""
        ...

    def create_service(
        self, key: Key, wanted: ServiceResource, owner: Owner, fingerprint: str, cancel: Cancel
    ) -> str:
        """Create and start a labelled service, replacing this lab's leftover, and return its id.

        Raises NotOurs if the name is taken, or OperationFailed if it cannot start (port in use, command
        missing). A failure leaves nothing behind but volumes.
        """
        ...

    def start_service(self, observed: Observed, wanted: ServiceResource) -> None:
        """Resume a paused service, or start a stopped or exited one with its original configuration."""
        ...

    def resume_service(self, observed: Observed) -> None:
        """Resume a paused service, or start a stopped one, with the settings that the runtime has stored.

        Unlike `start_service`, this needs no forge.yaml.
        """
        ...

    def written_files(self, observed: Observed, *, with_temporary: bool = False) -> Collection[str]:
        """List the data files that a service wrote outside its mounts, which are lost when it is removed.

        Logs are left out, and so are temporary files unless *with_temporary* is set.
        """
        ...

    def stop_service(self, observed: Observed, grace_s: float | None = None) -> str:
        """Stop a service with its stop signal, and with SIGKILL after its grace period.

        Its logs are kept, and its restart policy does not start it again. `grace_s` replaces the grace
        period, and 0 sends only SIGKILL. If the period was too short, returns what happened, such as "was
        killed with SIGKILL after 10 s".
        """
        ...

    def pause_service(self, observed: Observed) -> None:
        """Freeze a running service. It is then observed as STOPPED, with the mark PAUSED."""
        ...

    def remove_service(
        self, observed: Observed, grace_s: float | None = None, *, keeps_files: bool = False
    ) -> str:
        """Stop a service as `stop_service` does, and remove it and its logs, but not its volumes.

        Succeeds if it is already gone. With *keeps_files*, the embedded runtime gives the files that the
        service wrote outside its mounts to the next service of that name.
        """
        ...

    def inspect_service(self, key: Key, container: str) -> Observed | None:
        """Return the service's live state. Cheap enough to call four times a second."""
        ...

    def expected_listeners(self, service: Key, port: int) -> Sequence[Listener]:
        """Return the `Listener` that an embedded service would have if it listened on 0.0.0.0:*port*.

        It shows whether a program outside the lab holds that port on localhost. The result is empty with a
        container engine, or if the service's address is unknown.
        """
        ...

    def displaced_listeners(self, service: Key) -> Sequence[Listener]:
        """Return the ports that a service wanted but does not listen on, because an outside program has them.

        With a container engine, the result is empty.
        """
        ...

    def last_listeners(self, service: Key) -> Sequence[Listener] | None:
        """Return where a service listens, or where it last listened if it has no listeners now.

        Returns None if the runtime cannot tell.
        """
        ...

    def listeners(self, service: Key) -> Sequence[Listener] | None:
        """Return where a running service listens, by port. None if the runtime cannot tell."""
        ...

    def listening_ports(self, observed: Observed) -> set[int] | None:
        """Return the TCP ports on which a running service listens, or None if that cannot be seen."""
        ...

    def export_addresses(self, service: Key, addresses: Sequence[tuple[str, int]]) -> None:
        """Prepare a service's addresses for clients on this machine, so that a later delay can reach them."""
        ...

    def expect_services(
        self, services: Mapping[str, ExpectedService], declared: Sequence[str], owner: Owner
    ) -> None:
        """Note the services that a command will start, so that no client reaches another program instead.

        *declared* names all services of the lab. Any other was deleted on purpose, and keeps no port.
        """
        ...

    def abandon_services(self, names: Sequence[str]) -> None:
        """Note that the command will not start these expected services, unless it has done so already."""
        ...

    def offer_ports(self, service: Key) -> None:
        """Make an embedded service's unpublished ports reachable on localhost, where those ports are free.

        With a container engine, this does nothing.
        """
        ...

    def folder_writers(self, projects: Collection[ProjectIdentity]) -> Sequence[FolderWriter]:
        """List the host paths that running containers of any lab, or of these Compose projects, can write to.

        On the embedded runtime, the list is empty.
        """
        ...

    def cpu_wait_s(self, observed: Observed) -> float:
        """Return how long a running service has waited for a free CPU, or 0 if that is unknown."""
        ...

    def effective_check(self, observed: Observed, check: HealthCheck) -> HealthCheck:
        """Return the health check to run, filling in the image's HEALTHCHECK if *check* refers to that."""
        ...

    def probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        """Run the health check once. A failed check is returned, not raised."""
        ...

    def logs(
        self,
        observed: Observed,
        *,
        tail: int | None = None,
        since: float | None = None,
        follow: bool = False,
        cancel: Cancel | None = None,
    ) -> Iterator[LogLine]:
        """Yield the retained log lines in order, each exactly once.

        With `follow`, continue across restarts until the service is removed or `cancel` is set.
        """
        ...

    def exec(
        self,
        observed: Observed,
        command: Collection[str],
        *,
        tty: bool,
        settings: CommandSettings = AS_SERVICE,
    ) -> int:
        """Run a command in the service's environment on this terminal and return its exit code."""
        ...

    def run_once(self, wanted: ServiceResource, owner: Owner, *, tty: bool, keep: bool) -> int:
        """Run a service once on this terminal, for `run`, and return its exit code.

        With *keep*, its container stays afterwards.
        """
        ...

    def one_offs(self, owner: Owner) -> Sequence[Observed]:
        """List this lab's containers or processes that `praxis-forge run` started and that still exist.

        They may still be running, have been kept on request, or be left over because Forge was killed.
        """
        ...

    def remove_one_off(self, observed: Observed) -> None:
        """End a container or process that `run` started, and remove it with its anonymous volumes."""
        ...

    def service_command(self, observed: Observed, command: Collection[str]) -> ServiceCommand:
        """Return how to run a command in the running service, without a terminal or input."""
        ...

    def release(self) -> None:
        """End the embedded runtime's helper processes after a lab has stopped.

        The lab's services can still be started again. With a container engine, this does nothing.
        """
        ...

    def close(self, owner: Owner) -> None:
        """Stop the environment's helper processes after `down`, if it has no resources left."""
        ...
