"""`Lab` and `open_lab`: the entry point with which Python programs and tests drive a lab."""

import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, cast

from forge.api import verdicts
from forge.api.addresses import Address
from forge.api.bounds import Duration, MeasuredTime, invalid, seconds
from forge.api.calls import await_now, function_name
from forge.api.certificates import Certificate, find_certificate
from forge.api.faults import Faults
from forge.api.observations import CRASH, FAILED_WAIT, NOTE, WAIT, TimelineEvent
from forge.api.report import render_page
from forge.api.runner import OnEvent, Runner
from forge.api.timeline import Timeline
from forge.api.traffic import Traffic
from forge.api.waiting import poll
from forge.app import clusters, down, evidence, secrets, services, stacks, status, up
from forge.app import lab as labs
from forge.app.logs.bundle import export_logs
from forge.app.logs.follow import LabLogs, LogRequest
from forge.app.monitor.monitor import Monitor
from forge.app.retention import Retention
from forge.app.run_options import DEFAULT_PARALLEL, DEFAULTS, RunOptions
from forge.app.sibling_ports import note_opened
from forge.errors import ForgeError, UsageError
from forge.host import command
from forge.host.ignored_folders import make_ignored_folder
from forge.plan.data_safety.deletion_policy import UP
from forge.plan.faults.records import FaultTarget, TargetType
from forge.plan.interfaces.host import LogLine
from forge.plan.reports.status import LabStatus
from forge.plan.resources import Driver, ServiceTarget
from forge.spec.model import EnvironmentSpec
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from kubernetes.client import ApiClient

    from forge.host.kube.client import KubernetesClient
    from forge.host.kube.session import ApiSession

_RUNTIMES = ("auto", "docker", "podman", "embedded")
_WITHHELD = "(withheld, because the lab's secrets cannot be read)"
_BUNDLE_TAIL = 10_000


def open_lab(
    config: str | Path | None = None,
    *,
    name: str | None = None,
    runtime: str | None = None,
    inputs: Mapping[str, str | None] | None = None,
    state_dir: str | Path | None = None,
    timeout: Duration | None = None,
) -> Lab:
    """Select a lab without starting it.

    The arguments are the flags `--config`, `--name`, `--runtime`, `--set`, `--state-dir` and `--timeout`,
    with the same defaults and `FORGE_` variables.
    """

    def setting(value: object, variable: str) -> str | None:
        return str(value or os.environ.get(f"FORGE_{variable}") or "") or None

    name, runtime = setting(name, "NAME"), setting(runtime, "RUNTIME")
    if name is not None and not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", name):
        raise invalid(
            f"{name!r} is not a lab name", "use up to 63 lowercase letters, digits and inner hyphens"
        )
    if runtime not in (None, *_RUNTIMES):
        raise invalid(f"{runtime!r} is not a runtime", f"choose from {', '.join(_RUNTIMES)}")
    parallel = setting(None, "PARALLEL") or str(DEFAULT_PARALLEL)
    if not re.fullmatch("[0-9]{1,3}", parallel) or not 1 <= int(parallel) <= 256:
        raise invalid(f"FORGE_PARALLEL={parallel} is out of range", "write 1 to 256")
    file, folder = (
        Path(p) if p else None for p in (setting(config, "CONFIG"), setting(state_dir, "STATE_DIR"))
    )
    lock_s = seconds(setting(None, "LOCK_TIMEOUT") or 300, "FORGE_LOCK_TIMEOUT")
    options = labs.LabOptions(file, folder, runtime, lock_s, name, tuple((inputs or {}).items()))
    timeout_s = seconds(setting(timeout, "TIMEOUT") or DEFAULTS.timeout_s, "timeout")
    return Lab(labs.find(options), RunOptions(int(parallel), timeout_s))


class Lab:
    """The object through which a program or test drives one lab.

    It comes from `open_lab` or the `lab` fixture, and is thread-safe.

    `close`, or the end of a `with` block, ends its connections and forwards, and leaves the lab running.
    Progress goes to the logger `forge`.
    """

    def __init__(
        self, located: labs.LocatedLab, options: RunOptions = DEFAULTS, *, timeline: Timeline | None = None
    ) -> None:
        self._lab = located
        note_opened(located)
        self._runner = timeline.runner if timeline else Runner(located, options)
        self._timeline = timeline or Timeline(self._runner)
        self._lock = threading.RLock()
        self._opened = ExitStack()
        self._sessions: dict[str, ApiSession] = {}
        self._forwards: dict[ServiceTarget, Address] = {}
        self._fault = Faults(self._runner, self._timeline, self.masker)
        self._crashes_reported = 0
        self.bounds: Mapping[str, float] = {}

    def __repr__(self) -> str:
        return f"<Lab {self.state_dir}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the Kubernetes clients, monitors and port forwards that this object has opened.

        The lab keeps running, and this object stays usable.
        """
        with self._lock:
            self._sessions.clear()
            self._forwards.clear()
            self._opened.close()

    @property
    def config(self) -> Path:
        """The path of forge.yaml."""
        return self._lab.config

    @property
    def name(self) -> str | None:
        """The name that `--name` or `open_lab(name=...)` gave this copy of the lab, or None."""
        return self._lab.options.name

    @property
    def environment(self) -> str:
        """The lab's own name, as `status` and reports show it."""
        state = self._lab.store.read()
        if state is not None:
            return state.owner.environment
        with suppress(ForgeError):
            return self._lab.load().environment.metadata.name
        return self._lab.root.name

    @property
    def state_dir(self) -> Path:
        """The directory in which Forge keeps this lab's state and generated secrets."""
        return self._lab.state_dir

    @property
    def is_up(self) -> bool:
        """Whether the lab has been brought up and not removed, even if it is stopped or incomplete."""
        return self._lab.store.read() is not None

    @property
    def is_attached(self) -> bool:
        """Whether this is the user's own project or cluster, selected with `attach`.

        In that case `up` and `down` are refused.
        """
        return self._lab.is_attached

    @property
    def runtime(self) -> str:
        """The runtime that the lab is up on: `docker`, `podman` or `embedded`."""
        return self._lab.state().runtime

    @property
    def fault(self) -> Faults:
        """The object that injects and restores this lab's faults."""
        return self._fault

    def spec(self) -> EnvironmentSpec:
        """Load the `spec` of forge.yaml, with includes, repeats and inputs expanded. Nothing is masked."""
        return self._lab.load().environment.spec

    def command(self, *arguments: str) -> list[str]:
        """Return the argv that runs `praxis-forge` with these arguments on this lab, from any directory.

        The argv has no `--set` flags, so the command uses the inputs that the last `up` saved.
        """
        runtime = ("--runtime", self._lab.options.runtime) if self._lab.options.runtime else ()
        return [sys.executable, "-P", "-m", "forge", *self._lab.selecting_flags, *runtime, *arguments]

    def up(self, *, keep_data: bool = True, on_event: OnEvent | None = None) -> None:
        """Create or update the lab, and end all faults.

        With *keep_data*, it raises an error for an edit that `praxis-forge up` refuses because it deletes
        data, and does not run an unchanged one-off job again. `keep_data=False` is `up --delete-data`.
        """
        self._bring_up(UP, on_event, deletes_data=not keep_data, repeats_one_offs=not keep_data)

    def _bring_up(self, command: str, on_event: OnEvent | None = None, **settings: Any) -> None:
        """Run `up` under the deletion policy of *command*, with *settings* as fields of `RunOptions`."""
        self._lab.reject_attachment("bring a lab up")
        with self._fault._repairing():
            self._runner.apply(
                lambda listener, cancel, options: up.up(
                    self._lab, listener, cancel, replace(options, **settings), command
                ),
                on_event,
            )

    def down(self, *, volumes: bool = False, on_event: OnEvent | None = None) -> None:
        """Remove the lab, as `praxis-forge down` does. Named volumes stay, unless *volumes* asks for `-v`."""
        self._take_down(Retention(deletes_declared=volumes), on_event)

    def _take_down(self, retention: Retention, on_event: OnEvent | None = None) -> None:
        self._lab.reject_attachment("remove a lab")
        self.close()
        self._runner.apply(
            lambda listener, cancel, options: down.down(
                self._lab, listener, cancel, parallel=options.parallel, request=options, retention=retention
            ),
            on_event,
        )
        down.remove_empty_state_dir(self._lab)

    def apply(self, cluster: str, stack: str | None = None) -> None:
        """Apply one stack of a cluster again, or all of its stacks, to undo what a test changed there."""
        with self._fault._repairing():
            self._runner.apply(lambda *run: stacks.apply(self._lab, cluster, stack, *run))

    def start(self, *names: str) -> None:
        """Start services and wait until they are ready. Dependencies start too, unless they have a fault."""
        self._lab.reject_attachment("start services")
        with self._fault._repairing():
            self._runner.apply(lambda *run: services.start(self._lab, names, *run))

    def stop(self, *names: str, grace: Duration | None = None) -> None:
        """Stop these services, or all, until `start` or `up`. This is not a fault, so nothing restores it.

        Dependents end first. *grace* replaces each service's `stopGracePeriod`.
        """
        self._lab.reject_attachment("stop services without a fault")
        grace_s = None if grace is None else seconds(grace, "grace")
        self._timeline.find_crashes()
        self._runner.change(
            lambda listener, cancel, _: services.stop(
                self._lab, names, listener, grace_s=grace_s, is_cancelled=cancel.is_set
            )
        )

    def interrupt(self) -> None:
        """Cancel the operations, such as `up` or a fault's injection, that this object is running.

        Another thread or a signal handler may call it.
        """
        self._runner.interrupt()

    def status(self) -> LabStatus:
        """Observe and probe every resource. `.ok` tells whether all are healthy and free of drift.

        Secrets in the reasons are not masked.
        """
        with self._runner.reading() as options, self._timeline.connecting_for_forge():
            return status.status(self._lab, self._runner.note, options)

    def monitor(self) -> Monitor:
        """Return a live view of health, drift, runs, events and masked logs, whoever changes the lab."""
        return self._opened.enter_context(closing(Monitor(self._lab)))

    def mark_services(self, name: str = "mark") -> evidence.EvidenceMark:
        """Save each service's id, PID, start time and restart count, as `evidence mark` does."""
        return evidence.mark(self._lab, name)

    def changed_services(self, name: str = "mark") -> tuple[evidence.ServiceChange, ...]:
        """Return how the services have changed since `mark_services` was called with this name.

        The result is empty if none has changed.
        """
        return evidence.diff(self._lab, name)[1]

    def address(self, name: str, port: int | str | None = None) -> Address:
        """Return the host and port at which this machine reaches a service, or one of `spec.forwards`.

        *port* is the port inside the service, by default the first one that it publishes.

        A service without an image runs as a local process, and needs no published port. It gets a minute from
        its start to listen, and keeps its address during a fault. If it listens on several unpublished ports
        and none is its `PORT`, *port* is required.
        """
        with self._runner.reading():
            return self._timeline.addresses.find(name, port)

    def forward(
        self, cluster: str, service: str, port: int | str | None = None, *, namespace: str | None = None
    ) -> Address:
        """Forward a loopback port to the ready pods of a Kubernetes Service, and return its address.

        The forward lasts until `close`, and needs no network route to the pods.
        """
        with IMPORT_LOCK:
            from forge.host.forwards.relay import forwarding

        asked = ServiceTarget(cluster, service, namespace, port)
        with self._lock, self._runner.reading() as options:
            if asked not in self._forwards:
                access, driver = clusters.access(self._lab, cluster, options)
                target = replace(asked, direct=driver is Driver.EMBEDDED)
                self._forwards[asked] = Address(*self._opened.enter_context(forwarding(access, target)))
                self._timeline.forwards[self._forwards[asked]] = asked
            return self._forwards[asked]

    def capture(self, cluster: str, key: str) -> str:
        """Return a value that a step of this cluster captured."""
        captures = self._lab.state().captures
        if key not in captures.get(cluster, ()):
            known = ", ".join(f"{name}.{one}" for name, values in captures.items() for one in values)
            what = f"cluster {cluster!r} has no capture {key!r}"
            raise UsageError("FG0408", what, why=f"the lab has: {known or 'none'}", changed=False)
        return captures[cluster][key]

    def certificate(self, name: str) -> Certificate:
        """Return the paths of the PEM files of a leaf certificate or a CA in `spec.certificates`."""
        return find_certificate(self.state_dir, name)

    def secret(self, name: str) -> bytes:
        """Return the value of one of `spec.secrets` as bytes; `.decode()` gives text."""
        with IMPORT_LOCK:
            from forge.host.key_material import open_material

        return open_material(self.state_dir).read_secret(name)

    def kube(self, cluster: str) -> ApiClient:
        """Return a client of the `kubernetes` package, as in `CoreV1Api(lab.kube("east"))`."""
        return cast("ApiClient", self._session(cluster).client().client)

    def objects(
        self, cluster: str, resource: str, *, namespace: str | None = None, selector: str = ""
    ) -> list[dict[str, Any]]:
        """Return Kubernetes objects as dicts, for a name that kubectl accepts: `pods` or `deploy/web`."""
        return [dict(one) for one in self._client(cluster).find(resource, namespace, selector=selector)]

    def pod_log(
        self, cluster: str, pod: str, *, namespace: str | None = None, container: str = "", tail: int = 1000
    ) -> list[str]:
        """Return the last lines of a pod's log, not masked."""
        client = self._client(cluster)
        return list(client.pod_log(namespace or client.namespace, pod, container=container, tail=tail))

    def node_of(self, cluster: str, pod: str, *, namespace: str | None = None) -> str:
        """Return the node that runs a pod as a fault's target, as in `lab.fault.kill(lab.node_of(...))`."""
        client = self._client(cluster)
        where = namespace or client.namespace
        found = client.get("v1", "Pod", where, pod) if pod else None
        if found is None:
            what = f"cluster {cluster!r} has no pod {pod!r} in the namespace {where}"
            raise UsageError("FG0780", what, hint="check the name, or pass `namespace`", changed=False)
        if not found["spec"].get("nodeName"):
            what = f"the pod {pod} has no node yet"
            raise UsageError("FG0781", what, hint="wait until it is scheduled", changed=False)
        return str(FaultTarget(TargetType.NODE, found["spec"]["nodeName"], cluster))

    def _client(self, cluster: str) -> KubernetesClient:
        with IMPORT_LOCK:
            from forge.host.kube.client import KubernetesClient

        return KubernetesClient(self._session(cluster))

    def _session(self, cluster: str) -> ApiSession:
        with IMPORT_LOCK:
            from forge.host.kube.session import ApiSession

        with self._lock, self._runner.reading() as options:
            if cluster not in self._sessions:
                access, _ = clusters.access(self._lab, cluster, options)
                session = ApiSession(cluster, access.kubeconfig, access.context)
                self._sessions[cluster] = self._opened.enter_context(closing(session))
            return self._sessions[cluster]

    def logs(self, *names: str, tail: int | None = None, since: Duration | None = None) -> list[LogLine]:
        """Return the log lines of these services, or of all, in order and not masked."""
        after = None if since is None else time.time() - seconds(since, "since")
        return LabLogs(self._lab, LogRequest(names, tail, after, only_services=True)).stored()

    def follow_logs(self, *names: str, until: threading.Event, tail: int | None = None) -> Iterator[LogLine]:
        """Yield the existing log lines of these services, or of all, and then new ones as they come.

        It follows the services across restarts, until the event *until* is set.
        """
        logs = LabLogs(self._lab, LogRequest(names, tail, follow=True, only_services=True))
        yield from logs.stream()
        yield from logs.follow(until)

    def exec(
        self, service: str, *argv: str, check: bool = True, timeout: Duration = "60s"
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in a running service, and return its exit code and captured output.

        As with `subprocess.run`, it raises TimeoutExpired after *timeout*, and with *check* it raises
        CalledProcessError for a non-zero exit code.
        """
        if not argv:
            raise invalid("`exec` has no command", "pass the program and its arguments after the service")
        host, instance = services.running_service(self._lab, service)
        found = host.service_command(instance, argv)
        with self._timeline.connecting_for_forge():
            return _run(argv, found.argv, found.env, found.cwd, check, timeout)

    def kubectl(
        self, cluster: str, *arguments: str, check: bool = True, timeout: Duration = "60s"
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl on a cluster, for example to `exec` in a pod. The result is like that of `exec`."""
        with self._runner.reading() as options:
            program, env = clusters.kubectl(self._lab, cluster, options)
        return _run(("kubectl", *arguments), (program, *arguments), env, None, check, timeout)

    def traffic(
        self,
        call: Callable[..., object],
        *,
        inputs: Iterable[object] | None = None,
        no_effect: tuple[type[BaseException], ...] = (),
        rate: float = 10,
        timeout: Duration = "5s",
        concurrency: int = 256,
        name: str = "",
    ) -> Traffic:
        """Return a `Traffic`, whose `with` block calls a function *rate* times a second in the background.

        It records each result for its assertions. *rate* may be up to 1000.
        """
        traffic = Traffic(
            call,
            inputs=inputs,
            no_effect=no_effect,
            rate=rate,
            timeout=timeout,
            concurrency=concurrency,
            name=name,
            events=self._timeline.events,
            masker=self.masker,
            faults=self._timeline.inspect,
            origin=self._timeline.started,
            warn=self._timeline.warn,
        )
        self._timeline.find_crashes()
        self._timeline.traffic.append(traffic)
        return traffic

    def wait_until[T](self, condition: Callable[[], T], *, within: Duration, name: str = "") -> T:
        """Call a function until it returns a true value, and return that. An exception counts as false.

        It fails after *within*, even if the call hangs. `lab.bounds[name]`, which `--forge-bound` sets,
        replaces that time. The name defaults to the function's.
        """
        __tracebackhide__ = True
        name = function_name(condition, name)
        bound_s = self.bounds.get(name, seconds(within, "within"))
        waited = poll(condition, bound_s)
        measured = MeasuredTime(name, waited.took_s, bound_s)
        self._timeline.measured.append(measured)
        lane, verdict = (
            (WAIT, "holds") if waited.ok and measured.ok else (FAILED_WAIT, "did not hold in time")
        )
        self._timeline.events.append(TimelineEvent(time.time(), lane, f"{name} {verdict}"))
        if not waited.ok:
            cause = verdicts.cause(waited, self.masker())
            raise AssertionError(f"{name} did not hold within {bound_s:g} s: {cause}")
        if not measured.ok:
            raise AssertionError(measured.violation)
        return cast("T", waited.value)

    def run_async[T](self, awaitable: Awaitable[T]) -> T:
        """Await an awaitable on the event loop of `traffic` and `wait_until`, and return its result.

        A synchronous test can thus use the same async client as their functions.
        """
        return cast("T", await_now(awaitable))

    def expect_crash(self, *services: str) -> None:
        """Allow these services to exit without a fault from now on. Such an exit otherwise fails the test."""
        self._timeline.may_crash.update(services)

    def assert_no_crashes(self) -> None:
        """Fail if a service has exited without a fault since the last call of this method.

        Services passed to `expect_crash` do not count. The fixtures call this for each test. Crashes are seen
        only from this Lab object's first check, traffic or fault on, which records the services' state as a
        baseline.
        """
        __tracebackhide__ = True
        self._timeline.find_crashes()
        crashed = [event for event in self._timeline.events if event.lane == CRASH]
        new = crashed[self._crashes_reported :]
        self._crashes_reported = len(crashed)
        if new:
            text = "; ".join(dict.fromkeys(event.text for event in new))
            if any(event.exit for event in new):
                earlier = [span.text for span in self._timeline.faults()]
                text += f". The cause may be `{earlier[-1]}`" if earlier else ""
                text += ". If that is intended, call lab.expect_crash first"
            raise AssertionError(text)

    def note(self, text: str) -> None:
        """Put an event of your own on the timeline."""
        self._timeline.events.append(TimelineEvent(time.time(), NOTE, text))

    def masker(self) -> Callable[[str], str]:
        """Return a function that masks the lab's current secrets in a text.

        If the secrets cannot be read, the function replaces the whole text with a notice.
        """
        try:
            return secrets.all_secrets(self._lab).redactor().text
        except ForgeError:
            return lambda _: _WITHHELD

    def save_report(self, directory: str | Path, *, title: str = "", failure: str = "") -> Path:
        """Save a report of the test in *directory*, and return the path of its `timeline.html`.

        The report also has each traffic's history and, if the lab is up, its masked logs in `logs/`.
        """
        folder = Path(directory)
        make_ignored_folder(folder)
        removed = self._timeline.logs
        files = export_logs(self._lab, folder / "logs", _BUNDLE_TAIL, removed)[0] if self.is_up else []
        links = []
        for number, traffic in enumerate(self._timeline.traffic, 1):
            links.append(traffic.save_history(folder / f"history-{number}.json").name)
        links += [f"logs/{name}" for name in files]
        # The report is needed most when the lab is broken, so it is written even if the services cannot be
        # observed.
        with suppress(ForgeError):
            self._timeline.find_crashes()
        page = render_page(self._timeline, title or self.environment, failure, links, self.masker())
        (folder / "timeline.html").write_text(page, encoding="utf-8", errors="replace")
        return folder / "timeline.html"


def _run(
    shown: Sequence[str],
    argv: Sequence[str],
    env: Mapping[str, str],
    cwd: str | None,
    check: bool,
    timeout: Duration,
) -> subprocess.CompletedProcess[str]:
    timeout_s = seconds(timeout, "timeout")
    with command.start(argv, env, cwd) as running:
        output = running.output(timeout_s=timeout_s)
    if output.code is None:
        raise subprocess.TimeoutExpired(shown, timeout_s, output.out, output.err)
    done = subprocess.CompletedProcess(shown, output.code, output.out, output.err)
    if check:
        done.check_returncode()
    return done
