"""Run a lab's services as processes under one supervisor daemon per lab, without isolation.

The lab's network is a block of loopback addresses that it has claimed. An image counts as present once Forge
has recorded that spec.images maps it to a local program. A named volume is a directory in the state
directory.

Each service listens on its own address, passed as POD_IP; on the host network that is 127.0.0.1. A published
port is a relay to that address, unless the program binds the host address itself. A wildcard bind is expanded
to the machine's addresses, because a real wildcard would block that port number for every lab.

Read-only calls never start the daemon.
"""

import json
import os
import shutil
import socket
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from threading import Event
from typing import Any

from forge import atomic
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import sessions
from forge.embedded.process.kernel import linux
from forge.embedded.process.kernel.socket_calls import why_unsupported
from forge.embedded.process.spec import Conduct, ProcessPhase, ProcessStatus
from forge.embedded.process.surroundings import environ, nested_mounts
from forge.embedded.process.surroundings import follow as log_files
from forge.errors import ForgeError, OperationFailed, ToolMissing
from forge.host import written_files
from forge.host.embedded import commands, conflicts, own_files, processes, subnet_claims
from forge.host.embedded.disks import EmbeddedDisks
from forge.host.embedded.listeners import (
    displaced_listeners,
    expected_listeners,
    find_listeners,
    last_listeners,
)
from forge.host.system import cpu_waits, host_network, probe
from forge.plan.details import Mark
from forge.plan.interfaces.host import (
    AS_SERVICE,
    LINES_LOST,
    CommandSettings,
    LogLine,
    NetworkUsage,
    ServiceCommand,
)
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.network.expected import ExpectedService
from forge.plan.network.listeners import Listener
from forge.plan.resources import HealthCheck, ImageResource, NetworkResource, ProbeType, ServiceResource
from forge.plan.services.one_offs import KIND as ONE_OFF
from forge.plan.values import Key, Observed, Owner, Phase
from forge.probes.exemption import mark_as_lab
from forge.probes.result import ProbeResult

_TRIAL_ADDRESS = "127.200.200.1"
"""An address that is bound to test whether all of 127.0.0.0/8 is usable.

Linux can bind the whole range without setup, and other systems only 127.0.0.1.
"""


class EmbeddedHost:
    """Runs a lab's services as supervised processes of this machine.

    Args:
        state_dir: The lab's state directory, usually `.forge`.
        registry: The directory in which this user's labs record the loopback subnets that they use.
    """

    def __init__(self, state_dir: Path, registry: Path | None = None) -> None:
        self._state_dir = state_dir.absolute()
        self._runtime = self._state_dir / "runtime"
        self._supervisor_dir = self._runtime / ".supervisor"
        self._registry = registry or subnet_claims.registry_dir(os.environ, self._state_dir)
        self._client = SupervisorClient(self._supervisor_dir)
        self.disks = EmbeddedDisks(self._state_dir)

    @property
    def _settings(self) -> processes.HostSettings:
        return processes.HostSettings(
            environ=environ.base(os.environ, str(Path(sys.executable).parent)),
            runtime=str(self._runtime),
            group=self._group(),
            expand=host_network.expand,
        )

    def _group(self) -> int:
        try:
            return self._state_dir.stat().st_gid
        except FileNotFoundError:
            return os.getegid()

    @property
    def runtime(self) -> str:
        return "embedded"

    def describe(self) -> str:
        """Return a one-line description of the embedded runtime, with this machine's kernel version.

        Raises ToolMissing if services cannot get separate loopback addresses on this machine.
        """
        linux.require()
        try:
            with socket.socket() as trial:
                trial.bind((_TRIAL_ADDRESS, 0))
        except OSError as error:
            raise ToolMissing(
                "FG0502",
                "the embedded runtime does not work on this machine",
                why=str(error),
                hint="use Linux or WSL2, or --runtime docker",
                changed=False,
            ) from error
        release = os.uname().release
        return f"embedded runtime: processes on this machine (Linux {release}), without isolation"

    def other_machine(self) -> None:
        return None

    def check_refusals(self) -> ProbeResult:
        why = why_unsupported()
        return ProbeResult(ok=not why, detail=why or "the relays apply them")

    def uses_nftables(self) -> bool:
        return False

    def has_selinux(self) -> bool:
        return False

    def observe(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        linux.require()
        found = {o.key: o for o in self._networks(owner, set(wanted.values()))}
        images = self._images()
        found |= {key: _image(key, name) for key, name in wanted.items() if name in images}
        for key, path in wanted.items():
            if key.kind == "volume" and (volume := self.disks.observe(key, path, owner)):
                found[key] = volume
        for status in self._client.statuses():
            service = _observe_service(status)
            if service.key.kind != "service":
                continue  # a cluster daemon; forge/host/clusters observes those
            if _is_owner(service, owner) or wanted.get(service.key) == status.labels.get("container"):
                found[service.key] = service
        return found

    def observe_services(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        return {key: live for key, live in self.observe(owner, wanted).items() if key.kind == "service"}

    def unsupported(self, resource: object) -> ForgeError | None:
        if isinstance(resource, ServiceResource):
            try:
                processes.stop_signal(resource)
            except ForgeError as error:
                return error
        return None

    def missing_modules(self, images: Sequence[str]) -> frozenset[str]:  # noqa: ARG002 - relays need none
        return frozenset()

    def survey(self, ports: Collection[tuple[str, int]]) -> NetworkUsage:
        claims = subnet_claims.list_claims(self._registry)
        others = {c.subnet: c.holder for c in claims if c.state_dir != str(self._state_dir)}
        state_dirs = self._state_dirs()
        held = (conflicts.find_port_holder(bind, port, state_dirs) for bind, port in ports)
        own = {status.address for status in self._client.statuses()}
        return NetworkUsage(
            {**conflicts.unclaimed_subnets_in_use(claims, own), **others},
            tuple(h for h in held if h is not None),
        )

    def reserve_subnet(self, subnet: str, owner: Owner) -> bool:
        return self._client.reserve(subnet, owner.environment_id)

    def create_network(self, key: Key, wanted: NetworkResource, owner: Owner, fingerprint: str) -> str:
        claim = subnet_claims.SubnetClaim(
            id=os.urandom(8).hex(),
            name=wanted.name,
            subnet=wanted.subnet,
            key=str(key),
            environment=owner.environment,
            environment_id=owner.environment_id,
            fingerprint=fingerprint,
            state_dir=str(self._state_dir),
        )
        subnet_claims.acquire(self._registry, claim)
        return claim.id

    def remove_network(self, observed: Observed) -> None:
        subnet_claims.release(self._registry, observed.id)
        _remove_if_empty(self._runtime)

    def ensure_image(self, key: Key, wanted: ImageResource, progress: Progress, cancel: Cancel) -> str:  # noqa: ARG002 - part of the interface
        if wanted.process is None:
            raise processes.no_process_mapping(wanted.reference)
        known = self._images() | {wanted.reference}
        self._supervisor_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(self._supervisor_dir / "images", json.dumps(sorted(known)).encode())
        return wanted.reference

    def ensure_volume(
        self,
        key: Key,
        name: str,
        owner: Owner,  # noqa: ARG002 - a folder has no labels
        tmpfs: str | None = None,  # noqa: ARG002 - part of the interface
        compose_name: str = "",  # noqa: ARG002 - a folder has no labels
    ) -> None:
        try:
            Path(name).mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise OperationFailed("FG0517", f"cannot create {key}", why=str(error)) from error

    def remove_volume(self, observed: Observed) -> None:
        self.disks.remove_image(observed)
        try:
            if Path(observed.id).exists():
                shutil.rmtree(observed.id)
        except OSError as error:
            raise OperationFailed("FG0517", f"cannot remove {observed.key}", why=str(error)) from error

    def create_service(
        self,
        key: Key,
        wanted: ServiceResource,
        owner: Owner,
        fingerprint: str,
        cancel: Cancel,  # noqa: ARG002 - it takes milliseconds
    ) -> str:
        spec = processes.process_spec(key, wanted, owner, fingerprint, self._settings)
        try:
            with own_files.restored(self._runtime / wanted.name):
                return self._client.create(spec, owner.environment_id, spec.grace_s).id
        except OperationFailed as error:
            raise self._with_port_holder(error, wanted) from error

    def start_service(self, observed: Observed, wanted: ServiceResource) -> None:
        self._resume(observed)
        owner = observed.owner or Owner("", "")
        spec = processes.process_spec(observed.key, wanted, owner, observed.fingerprint or "", self._settings)
        try:
            self._client.start(spec, owner.environment_id)
        except OperationFailed as error:
            raise self._with_port_holder(error, wanted) from error

    def resume_service(self, observed: Observed) -> None:
        self._resume(observed)
        self._client.start_again(observed.key.name, _scope(observed))

    def written_files(self, observed: Observed, *, with_temporary: bool = False) -> Collection[str]:
        """List the data files that a service wrote into its own directory, and not into one of its mounts.

        Mounts are symbolic links in that directory, and are not followed.
        """
        root = self._runtime / observed.key.name / "root"
        paths = []
        for folder, _, names in os.walk(root):
            paths += [Path(folder, name) for name in names if not Path(folder, name).is_symlink()]
        return written_files.with_data(
            (f"/{path.relative_to(root)}" for path in paths),
            nested_mounts.read(str(root)),
            with_temporary=with_temporary,
        )

    def _grace_s(self, observed: Observed) -> float:
        status = self._client.status(observed.key.name)
        return Conduct.of(status.labels if status else {}).grace_s

    def stop_service(self, observed: Observed, grace_s: float | None = None) -> str:
        if grace_s is None:
            grace_s = self._grace_s(observed)
        if grace_s > 0:
            self._resume(observed)
        # This call saves the service's listening ports, which cannot be read once it has stopped. A
        # supervisor that cannot report them must still stop it.
        with suppress(OperationFailed):
            self.last_listeners(observed.key)
        return self._stop(observed, grace_s)

    def _stop(self, observed: Observed, grace_s: float) -> str:
        before = self._client.status(observed.key.name)
        self._client.stop(observed.key.name, _scope(observed), grace_s)
        after = self._client.status(observed.key.name)
        if before is None or before.pid is None or after is None or after.phase is not ProcessPhase.STOPPED:
            return ""
        return after.detail

    def pause_service(self, observed: Observed) -> None:
        status = self._client.status(observed.key.name)
        if status is not None:
            sessions.pause(status)

    def _resume(self, observed: Observed) -> None:
        """Resume a service if it is paused, because a paused process cannot handle SIGTERM."""
        if observed.mark is Mark.PAUSED and (status := self._client.status(observed.key.name)) is not None:
            sessions.resume(status)

    def remove_service(
        self, observed: Observed, grace_s: float | None = None, *, keeps_files: bool = False
    ) -> str:
        if grace_s is None:
            grace_s = self._grace_s(observed)
        self._resume(observed)
        status = self._client.status(observed.key.name)
        forced_end = ""
        if status is not None and status.id == observed.id:
            # A process between two restarts is stopped too, so that it writes no more files.
            if status.phase is ProcessPhase.RUNNING or (
                keeps_files and status.phase is ProcessPhase.STARTING
            ):
                forced_end = self._stop(observed, grace_s)
            if keeps_files:
                own_files.save(self._runtime / observed.key.name)
        self._client.remove(observed.key.name, observed.id, _scope(observed), grace_s)
        if not keeps_files:
            own_files.discard(self._runtime / observed.key.name)
        return forced_end

    def inspect_service(self, key: Key, container: str) -> Observed | None:  # noqa: ARG002 - the supervisor uses service names
        status = self._client.status(key.name)
        return None if status is None else _observe_service(status)

    def listeners(self, service: Key) -> Sequence[Listener] | None:
        return find_listeners(self._client, service.name)

    def expected_listeners(self, service: Key, port: int) -> Sequence[Listener]:
        return expected_listeners(self._client, service.name, port)

    def displaced_listeners(self, service: Key) -> Sequence[Listener]:
        return displaced_listeners(self._client, service.name)

    def last_listeners(self, service: Key) -> Sequence[Listener] | None:
        return last_listeners(self._client, service.name)

    def listening_ports(self, observed: Observed) -> set[int] | None:
        listeners = self.listeners(observed.key)
        if listeners is not None:
            return {listener.port for listener in listeners}
        current = self.inspect_service(observed.key, observed.key.name)
        return None if current is not None and current.phase is Phase.RUNNING else set()

    def export_addresses(self, service: Key, addresses: Sequence[tuple[str, int]]) -> None:
        self._client.export(service.name, addresses)

    def expect_services(
        self, services: Mapping[str, ExpectedService], declared: Sequence[str], owner: Owner
    ) -> None:
        expected = {name: asdict(one) for name, one in services.items()}
        self._client.expect(expected, declared, owner.environment_id)

    def abandon_services(self, names: Sequence[str]) -> None:
        self._client.abandon(names)

    def offer_ports(self, service: Key) -> None:
        self._client.bindings(service.name, offers_ports=True)

    def folder_writers(self, projects: object) -> tuple[()]:  # noqa: ARG002 - it has no containers
        return ()

    def cpu_wait_s(self, observed: Observed) -> float:
        return 0.0 if observed.pid is None else cpu_waits.cpu_wait_s(observed.pid)

    def effective_check(self, observed: Observed, check: HealthCheck) -> HealthCheck:  # noqa: ARG002 - part of the interface
        return check

    def probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        result = self._probe(observed, wanted, check)
        report = None if result.ok else self._client.bindings(observed.key.name)
        if report and (store := report.get("waits_for")):
            return ProbeResult(ok=False, detail=f"it waits for {store} to bind a port", is_delayed=True)
        return result

    def _probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        match check.type:
            case ProbeType.TCP | ProbeType.HTTP:
                return self._port_probe(observed, wanted, check)
            case ProbeType.IMAGE:
                return ProbeResult(ok=False, detail="the embedded runtime reads no images")
            case ProbeType.EXEC:
                try:
                    return self._exec_probe(observed, check)
                except OperationFailed as error:
                    return ProbeResult(ok=False, detail=error.why)

    def _port_probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        """Run a TCP or HTTP health check of an embedded service.

        It connects to the socket that the service really has for the port, which may be on localhost. If no
        such socket is known, it connects to the service's own address, and fails if another program answers
        there.
        """
        listeners = self.listeners(observed.key) or ()
        own = [listener.address for listener in listeners if listener.port == check.port]
        address, port = own[0] if own else (processes.address(wanted), check.port)
        if check.type is ProbeType.TCP:
            result = probe.tcp(address, port, check.timeout_s, exempt=mark_as_lab)
        else:
            result = probe.http(address, port, check.path, check.timeout_s, exempt=mark_as_lab)
        if own:
            return result
        if listeners and not result.ok:
            others = ", ".join(dict.fromkeys(str(listener.port) for listener in listeners))
            return replace(result, detail=f"{result.detail}; it listens on port {others}")
        return conflicts.reject_foreign_answer(result, observed, address, port)

    def _exec_probe(self, observed: Observed, check: HealthCheck) -> ProbeResult:
        code, output = self._client.probe(observed.key.name, list(check.command), check.timeout_s)
        return commands.probe_result(code, check.timeout_s, output)

    def logs(
        self,
        observed: Observed,
        *,
        tail: int | None = None,
        since: float | None = None,
        follow: bool = False,
        cancel: Cancel | None = None,
    ) -> Iterator[LogLine]:
        folder = self._client.log_folder(observed.id)
        lines = (
            log_files.follow(folder, cancel, tail=tail, since=since)
            if follow
            else log_files.read(folder, tail=tail, since=since)
        )
        for line in lines:
            run = f"{observed.id}/{line.run}"
            if line.is_after_gap:
                yield LogLine(observed.key.name, line.at, "stderr", LINES_LOST, run)
            yield LogLine(observed.key.name, line.at, line.stream, line.text, run)

    def exec(
        self,
        observed: Observed,
        command: Collection[str],
        *,
        tty: bool,
        settings: CommandSettings = AS_SERVICE,
    ) -> int:
        """Run a command on this terminal with the service's environment and mounts."""
        return commands.run_interactive(self.service_command(observed, command, settings), tty=tty)

    def run_once(self, wanted: ServiceResource, owner: Owner, *, tty: bool, keep: bool) -> int:  # noqa: ARG002 - a process leaves no container
        key = Key(ONE_OFF, wanted.name)
        argv = processes.process_spec(key, wanted, owner, "", self._settings).argv
        claims = subnet_claims.list_claims(self._registry)
        subnet = next(claim.subnet for claim in claims if claim.environment_id == owner.environment_id)
        idle = commands.placeholder(wanted, subnet, {status.address for status in self._client.statuses()})
        instance = self.create_service(key, idle, owner, "", Event())
        observed = Observed(key, owner, None, Phase.RUNNING, id=instance)
        try:
            return self.exec(observed, argv, tty=tty)
        finally:
            self.remove_one_off(observed)

    def one_offs(self, owner: Owner) -> Sequence[Observed]:
        found = map(processes.observe_service, self._client.statuses())
        return [one for one in found if one.key.kind == ONE_OFF and _is_owner(one, owner)]

    def remove_one_off(self, observed: Observed) -> None:
        # A `down` during the run may already have removed the one-off, and ended the supervisor with it.
        if self._client.status(observed.key.name) is not None:
            self.remove_service(observed)

    def release(self) -> None:
        self._client.halt()

    def close(self, owner: Owner) -> None:
        self.disks.unmount_all()
        ours = (
            c for c in subnet_claims.list_claims(self._registry) if c.environment_id == owner.environment_id
        )
        if not any(c.state_dir == str(self._state_dir) for c in ours) and self._client.end():
            _remove_if_empty(self._runtime)

    def _with_port_holder(self, error: OperationFailed, wanted: ServiceResource) -> OperationFailed:
        return conflicts.with_port_holder(error, wanted, self._state_dirs())

    def _state_dirs(self) -> set[str]:
        """Return the state directories of this lab and of the user's labs that have claimed a subnet."""
        return {str(self._state_dir), *(c.state_dir for c in subnet_claims.list_claims(self._registry))}

    def _networks(self, owner: Owner, names: Collection[str]) -> Iterator[Observed]:
        """Yield each of this user's embedded networks that *owner* owns or that has one of the *names*.

        An embedded network is a claim to a loopback subnet.
        """
        for claim in subnet_claims.list_claims(self._registry):
            claim_owner = Owner(claim.environment, claim.environment_id)
            if claim.environment_id == owner.environment_id or claim.name in names:
                yield Observed(
                    Key.parse(claim.key), claim_owner, claim.fingerprint, Phase.PRESENT, id=claim.id
                )

    def _images(self) -> set[str]:
        """Return the references of the images that Forge has recorded as replaced by a local program."""
        try:
            return set(json.loads((self._supervisor_dir / "images").read_text(encoding="utf-8")))
        except OSError, ValueError:
            return set()

    def service_command(
        self, observed: Observed, command: Collection[str], settings: CommandSettings = AS_SERVICE
    ) -> ServiceCommand:
        """Return *command* prepared to run with a service's environment, mounts and network.

        Raises OperationFailed FG0510 if the supervisor is not running.
        """
        raw = self._resolve(observed, command)
        env = dict(raw["env"]) | {name: value.reveal() for name, value in settings.env.items()}
        cwd = str(raw["cwd"])
        # The working directory may be a path inside a mount, so it is translated like an argument.
        if settings.working_dir:
            cwd = str(Path(cwd, *self._resolve(observed, [settings.working_dir])["argv"]))
        resolved = ServiceCommand(tuple(raw["argv"]), env, cwd)
        if not raw.get("filtered"):
            return resolved
        return commands.joining(resolved, self._supervisor_dir, observed.key.name)

    def _resolve(self, observed: Observed, command: Collection[str]) -> dict[str, Any]:
        raw = self._client.command(observed.key.name, list(command))
        if raw is None:
            raise OperationFailed(
                "FG0510",
                f"cannot run a command in service {observed.key.name!r}",
                why="its supervisor is not running",
                hint="run `praxis-forge up` to restart it",
                changed=False,
            )
        return raw


def _observe_service(status: ProcessStatus) -> Observed:
    found = processes.observe_service(status)
    if not sessions.is_paused(status):
        return found
    return replace(found, phase=Phase.STOPPED, unpaused=sessions.count_running(status)).marked(Mark.PAUSED)


def _image(key: Key, name: str) -> Observed:
    return Observed(key, None, None, Phase.PRESENT, id=name)


def _is_owner(service: Observed, owner: Owner) -> bool:
    return service.owner is not None and service.owner.environment_id == owner.environment_id


def _scope(observed: Observed) -> str:
    return observed.owner.environment_id if observed.owner else "unowned"


def _remove_if_empty(folder: Path) -> None:
    try:
        folder.rmdir()
    except OSError:
        return
