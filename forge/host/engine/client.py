"""Inspect and change the containers, images, networks and volumes of Docker or Podman."""

import json
import re
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from ipaddress import ip_address
from itertools import chain
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from forge.errors import ToolMissing
from forge.host.command import CommandOutput
from forge.host.engine import clock, errors
from forge.host.engine.calls import Filters, ObjectKind
from forge.host.engine.connection import TIMEOUT_S, Connection
from forge.host.engine.errors import EngineError
from forge.host.engine.models import ContainerExit, ContainerInfo, NetworkInfo, normalize_image_id
from forge.threads import BatchedCalls, in_background

_OWN_ID = re.compile(r"containers/([0-9a-f]{64})/(?:userdata/)?hostname /etc/hostname ")


class Engine(Connection):
    """A Docker or Podman engine. Thread-safe: inspections that are asked for together share one call."""

    def __init__(self, runtime: str = "docker", socket: str | None = None) -> None:
        super().__init__(runtime, socket)
        self._clock_lead_s = 0.0
        self._inspect_together = BatchedCalls(self.inspect_containers)
        self._exit_events_together = BatchedCalls(self._exit_events)

    @cached_property
    def is_rootless(self) -> bool:
        if self.is_podman:
            return self.info("{{.Host.Security.Rootless}}") == "true"
        return "name=rootless" in self.info("{{.SecurityOptions}}")

    @cached_property
    def own_container(self) -> ContainerInfo | None:
        """The container of this engine in which Forge itself runs, or None.

        An example is a devcontainer with the host's socket.
        """
        with suppress(OSError, ToolMissing):
            if found := _OWN_ID.search(Path("/proc/self/mountinfo").read_text(errors="replace")):
                return self.container(found[1])
        return None

    @cached_property
    def remote_host(self) -> str | None:
        """The host on which the engine publishes ports, or None if that is this machine's loopback.

        It is the host name of a remote engine, or the network's gateway if Forge itself runs in a container.
        """
        try:
            url = urlsplit(self.endpoint)
        except ValueError as error:
            raise errors.unreachable(self.runtime, self.endpoint, str(error)) from None
        own = self.own_container if url.scheme == "unix" else None
        if own is not None and own.network_mode != "host":
            gateways = (network.gateway for network in own.networks.values() if network.gateway)
            return next(gateways, "host.docker.internal")
        if url.scheme not in ("tcp", "ssh") or url.hostname in (None, "localhost"):
            return None
        with suppress(ValueError):
            if ip_address(url.hostname or "").is_loopback:
                return None
        return url.hostname

    def start_container(self, container: str) -> None:
        self._change(partial(self._calls.start, container))

    def stop_container(self, container: str, grace_s: int) -> None:
        self._change(partial(self._calls.stop, container, grace_s), grace_s + 60.0)

    def set_restart_policy(self, container: str, policy: str) -> None:
        self._change(partial(self._calls.set_restart_policy, container, policy))

    def remove_container(self, container: str, *, with_volumes: bool) -> None:
        self._change(partial(self._calls.remove_container, container, with_volumes=with_volumes))

    def remove_network(self, network: str) -> None:
        self._change(partial(self._calls.remove_network, network))

    def changed_paths(self, container: str) -> list[str]:
        """List the paths that a container has added or changed in its own layer. Raises EngineError."""
        return self._outlasting_restart(partial(self._calls.changed_paths, container, TIMEOUT_S), TIMEOUT_S)

    def run_check(self, container: str, argv: Sequence[str], timeout_s: float) -> CommandOutput:
        """Run a health check's command in a container. The code is None after a timeout."""
        try:
            return self._calls.run_check(container, argv, timeout_s)
        except EngineError as error:
            raise self.classify(error) from None

    def _names(self, kind: ObjectKind, filters: Filters = ()) -> list[str]:
        return self._ask(f"list {kind}s", partial(self._calls.names, kind, filters))

    def info(self, template: str) -> str:
        """Return the output of `docker info --format` for a Go *template* such as `{{.SystemTime}}`."""
        return self.query("read the engine's settings", "info", "--format", template)

    def measure_clock(self) -> float:
        """Return how many seconds the engine's clock is ahead of this machine's. Always 0 for Podman."""
        if not self.is_podman:
            self._clock_lead_s = clock.lead_s(self.endpoint, partial(self.info, "{{.SystemTime}}"))
        return self._clock_lead_s

    def containers(self, *filters: tuple[str, str], names: Collection[str] = ()) -> list[ContainerInfo]:
        """Inspect the containers that match all (key, value) *filters*, plus those called *names*."""
        listed = self.inspect_containers(self._names("container", filters))
        found = {one.id: one for one in listed}
        known = {one.name for one in listed}
        found |= {one.id: one for one in self.inspect_containers([one for one in names if one not in known])}
        return list(found.values())

    def inspect_containers(self, references: Sequence[str]) -> list[ContainerInfo]:
        unique = {raw["Id"]: raw for raw in self.inspect("container", references)}
        return [ContainerInfo.parse(raw) for raw in unique.values()]

    def container(self, reference: str) -> ContainerInfo | None:
        """Inspect a container by its full id or exact name, and return None if there is none.

        A match by id prefix, which the engines also accept, is ignored.
        """
        return next((c for c in self._inspect_together(reference) if reference in (c.id, c.name)), None)

    def networks(self) -> list[NetworkInfo]:
        return [NetworkInfo.parse(raw) for raw in self.inspect("network", self._names("network"))]

    def volumes(self, label: str, names: Collection[str] = ()) -> dict[str, Mapping[str, str]]:
        """Return the labels of the volumes that have *label* or one of the *names*, by name."""
        listed = self._names("volume", [("label", label)])
        wanted = sorted({*listed, *names})
        # Podman prints nothing if any of several is missing.
        batches = [[name] for name in wanted] if self.is_podman else [wanted]
        inspections = [in_background(partial(self.inspect, "volume", batch)) for batch in batches]
        found = chain.from_iterable(inspection.result() for inspection in inspections)
        return {raw["Name"]: raw.get("Labels") or {} for raw in found if raw["Name"] in wanted}

    def volume(self, name: str) -> Mapping[str, str] | None:
        """Return the labels of the volume with exactly this name, or None if it is missing.

        A match by name prefix, which Podman also accepts, is ignored.
        """
        found = self.inspect("volume", [name])
        return next((raw.get("Labels") or {} for raw in found if raw["Name"] == name), None)

    def image_volumes(self, reference: str) -> list[str]:
        """List the paths of an image's VOLUME instructions."""
        found = self.inspect("image", [reference])
        return [path for raw in found for path in (raw.get("Config") or {}).get("Volumes") or ()]

    def image(self, reference: str) -> Mapping[str, Any] | None:
        """Return an image as `inspect` prints it, or None if it is missing."""
        return next(iter(self.inspect("image", [reference])), None)

    def image_id(self, reference: str) -> str | None:
        return next((normalize_image_id(raw["Id"]) for raw in self.inspect("image", [reference])), None)

    def image_ids(self, references: Sequence[str]) -> dict[str, str]:
        """Return the id of each of these images that exists, by reference."""
        found = self.inspect("image", references)
        if len(found) == len(references):
            return {name: normalize_image_id(raw["Id"]) for name, raw in zip(references, found, strict=True)}
        ids = {}
        for reference in (
            references if len(references) > 1 else ()
        ):  # the output does not say which is missing
            if image_id := self.image_id(reference):
                ids[reference] = image_id
        return ids

    def has_platform(self, reference: str, platform: str) -> bool:
        """Whether the engine can run an image on *platform* without a pull."""
        image = self.image(reference)
        if image is None:
            return False
        if platform == f"{image.get('Os')}/{image.get('Architecture')}":
            return True
        # A store may hold several platforms, and each has many spellings, so the engine is asked.
        flags = (f"--platform={platform}", "--pull=never", "--network=none", "--entrypoint=none")
        try:
            container = self.run("container", "create", *flags, "--", reference)
        except EngineError:
            return False
        self.query("remove a container", "container", "rm", "--volumes", container, skip_missing=True)
        return True

    def manifest_digest(self, reference: str, platform: str) -> str | None:
        """Return the digest of an image's manifest for a platform; None if unknown, as before Docker 28.1."""
        with suppress(EngineError):
            return self.run("image", "inspect", f"--platform={platform}", "--format={{.Id}}", "--", reference)
        return None

    def inspect(self, kind: ObjectKind, references: Sequence[str]) -> list[dict[str, Any]]:
        """Return the parsed `inspect` output for containers, images, networks or volumes, in one call.

        Missing objects are skipped.
        """
        if not references:
            return []
        return self._ask(f"inspect {kind}s", partial(self._calls.inspect, kind, references))

    def exits(self, container_id: str) -> list[ContainerExit]:
        """Return a container's past exits with their times and exit codes, oldest first.

        They are read from the engine's event log, because `inspect` forgets an exit once the container
        restarts. Docker keeps only its last 256 events, so older exits may be missing.
        """
        exits = []
        started_ns = 0
        events = self._exit_events_together(container_id)
        for event in sorted(events, key=lambda one: one.get("timeNano", 0)):
            if (event if self.is_podman else event["Actor"])["ID"] != container_id:
                continue
            at_ns = event.get("timeNano", 0)
            if event.get("Status" if self.is_podman else "Action") == "start":
                started_ns = at_ns
                continue
            if self.is_podman:
                code = event.get("ContainerExitCode", 0)
            else:
                code = int(event["Actor"]["Attributes"]["exitCode"])
            exits.append(ContainerExit(at_ns, code, started_ns))
            started_ns = 0
        return exits

    def _exit_events(self, container_ids: Sequence[str]) -> list[dict[str, Any]]:
        # `docker events --until` blocks until that time has come, so the time must be on the engine's clock.
        now = time.time() + self._clock_lead_s
        bounds = ["--stream=false"] if self.is_podman else ["--since=0", f"--until={now:.6f}"]
        filters = [
            "--filter=event=die",
            "--filter=event=start",
            *(f"--filter=container={one}" for one in container_ids),
        ]
        listed = self.query("read events", "events", "--format={{json .}}", *bounds, *filters)
        return [json.loads(line) for line in listed.splitlines()]
