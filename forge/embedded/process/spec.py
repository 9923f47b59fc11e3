"""Process specifications and statuses. Their field names are the wire and record format.

Environment values may be secret, so they never appear in a repr or on disk.
"""

import json
import signal
from collections.abc import Mapping
from dataclasses import asdict, field, replace
from enum import StrEnum
from typing import Any

from praxis_frozen import Frozen

OPT_OUT = "FORGE_DIRECT_NETWORK"
"""A process with this variable set to 1 uses the machine's network, without the seccomp filter."""


class ProcessRestartPolicy(StrEnum):
    """When to restart a process that has exited.

    UNLESS_STOPPED equals ALWAYS, since a new supervisor starts nothing by itself.
    """

    NO = "no"
    ON_FAILURE = "on-failure"
    ALWAYS = "always"
    UNLESS_STOPPED = "unless-stopped"


class ProcessPhase(StrEnum):
    """The lifecycle phase of a process."""

    RUNNING = "running"
    STARTING = "starting"  # waiting in restart back-off
    COMPLETED = "completed"  # exited with 0; no restart
    FAILED = "failed"  # exited with an error; no restart
    STOPPED = "stopped"  # stopped on request
    BROKEN = "broken"  # never started, or its supervisor died


class Backoff(Frozen):
    """A restart delay that doubles from `first_s` to `cap_s` and resets after a run of `stable_s`.

    The initial delay and reset time default to Docker's.
    """

    first_s: float = 0.1
    cap_s: float = 10.0
    stable_s: float = 10.0


class LogBounds(Frozen):
    """Log limits: two files of `max_bytes` are kept, and lines over `max_line` are split.

    5 MB holds a day of a busy lab service, and 64 KiB keeps JSON lines whole (Docker splits at 16 KiB).
    """

    max_bytes: int = 5 * 1024 * 1024
    max_line: int = 64 * 1024


class BindMount(Frozen):
    """A mount of the absolute host path `source` at `target`. `create` makes a missing source directory."""

    source: str
    target: str
    create: bool = False


class PortForward(Frozen):
    """A published port: `port` on each of the machine's `listen` addresses, relayed to the port `container`.

    An address in `optional` is skipped if the machine lacks it.
    """

    port: int
    container: int
    listen: tuple[str, ...]
    optional: tuple[str, ...] = ()
    protocol: str = "tcp"


class ProcessSpec(Frozen):
    """A process to supervise.

    name: unique within the supervisor.
    argv, env: the command and its variables. Paths under a mount target are rewritten to lie under `root`.
    base: variables inherited from the machine, which `env` overrides and whose paths are not rewritten.
    root: the directory for mounts, and the default `cwd`. A relative `cwd` is created in it.
    address: the process's own loopback IP address, to which its published ports are relayed.
    grace_s: the seconds from the stop signal to SIGKILL when the supervisor shuts down.
    groups: supplementary group IDs.
    labels: metadata that is returned in the status. The supervisor also reads some, such as `kind`.
    """

    name: str
    argv: tuple[str, ...]
    root: str
    env: Mapping[str, str] = field(default_factory=dict, repr=False)
    base: Mapping[str, str] = field(default_factory=dict, repr=False)
    cwd: str | None = None
    address: str | None = None
    mounts: tuple[BindMount, ...] = ()
    publish: tuple[PortForward, ...] = ()
    restart: ProcessRestartPolicy = ProcessRestartPolicy.NO
    backoff: Backoff = field(default_factory=Backoff)
    log: LogBounds = field(default_factory=LogBounds)
    grace_s: float = 10.0
    groups: tuple[int, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> ProcessSpec:
        """Parse the output of `to_json`. Raises KeyError, TypeError or ValueError."""
        own = dict(raw)
        own["argv"] = tuple(raw["argv"])
        own["mounts"] = tuple(BindMount(**m) for m in raw["mounts"])
        own["publish"] = tuple(
            PortForward(
                p["port"], p["container"], tuple(p["listen"]), tuple(p["optional"]), p.get("protocol", "tcp")
            )
            for p in raw["publish"]
        )
        own["restart"] = ProcessRestartPolicy(raw["restart"])
        own["backoff"] = Backoff(**raw["backoff"])
        own["log"] = LogBounds(**raw["log"])
        own["groups"] = tuple(raw["groups"])
        return cls(**own)


class ProcessStatus(Frozen):
    """The state of a supervised process.

    id: a unique instance ID, which also names its log directory.
    ticks: the PID's start time in clock ticks since boot.
    run, restarts: the number of starts, and of restarts by policy.
    started_at, ended_at: the last start and exit, in Unix seconds.
    exit_code: that of the last run, 128 + N for signal N.
    detail: a one-line explanation of the phase, such as "exited with 1, restarting in 2 s", or "".
    ports: the machine's (address, port) pairs on which the process's published TCP ports are open.
    """

    id: str
    name: str
    phase: ProcessPhase
    labels: Mapping[str, str] = field(default_factory=dict)
    address: str | None = None
    pid: int | None = None
    ticks: int | None = None
    run: int = 0
    started_at: float | None = None
    ended_at: float | None = None
    restarts: int = 0
    exit_code: int | None = None
    detail: str = ""
    ports: tuple[tuple[str, int], ...] = ()

    @property
    def ended_runs(self) -> list[tuple[float, float]]:
        """The start time and duration, in seconds, of up to three recent runs that ended in a restart.

        Only restarts by the restart policy count.
        """
        return [(start, seconds) for start, seconds in json.loads(self.labels.get("ended-runs", "[]"))]

    def with_ended_runs(self, runs: list[tuple[float, float]]) -> ProcessStatus:
        """Return a copy of the status that stores the last three *runs*, each a start time and a duration.

        They are kept in a label, so that the stored status needs no new field.
        """
        return replace(self, labels={**self.labels, "ended-runs": json.dumps(runs[-3:])})

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> ProcessStatus:
        """Parse the output of `to_json`. Raises KeyError, TypeError or ValueError."""
        own = dict(raw)
        own["phase"] = ProcessPhase(raw["phase"])
        own["ports"] = tuple((str(a), int(p)) for a, p in raw["ports"])
        return cls(**own)


class Conduct(Frozen):
    """Settings for how a supervised process is run and stopped, such as its stop signal and restart limit.

    They are sent to the supervisor as a label, which an older supervisor accepts and ignores.

    Attributes:
        stop_signal: The signal that asks the process to end.
        grace_s: The seconds from the stop signal to SIGKILL.
        signals_all: If true, the process's descendants also get the stop signal and the grace period; see
            stop_order.py.
        keeps_stdin: If true, standard input is an open, empty pipe instead of /dev/null.
        max_restarts: The most automatic restarts after each explicit start, or None for no limit.
    """

    stop_signal: int = signal.SIGTERM
    grace_s: float = 10.0
    signals_all: bool = False
    keeps_stdin: bool = False
    max_restarts: int | None = None

    @classmethod
    def of(cls, labels: Mapping[str, str]) -> Conduct:
        return cls(**json.loads(labels.get("conduct", "{}")))

    def labels(self) -> dict[str, str]:
        return {"conduct": json.dumps(asdict(self))}


def is_container(labels: Mapping[str, str]) -> bool:
    """Whether all descendants of the process with these labels must be killed when it ends.

    That is false only for a cluster's daemon, because the fork servers that it starts also serve other
    clusters and services.
    """
    return labels.get("kind") != "cluster"


def to_json(value: ProcessSpec | ProcessStatus) -> dict[str, Any]:
    """Convert to JSON-compatible data. A spec includes its environment, so never log or store it."""
    return asdict(value)
