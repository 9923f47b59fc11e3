"""Translate a service's container settings into flags of `docker create`, which Podman accepts too.

The flags are hashed into stored fingerprints, so their spelling and order must not change.
"""

import math

from forge.durations import seconds
from forge.spec.container_settings import ContainerSettings

_FLAGS = {
    "cap_add": "--cap-add",
    "cap_drop": "--cap-drop",
    "cgroup": "--cgroupns",
    "cpu_shares": "--cpu-shares",
    "cpus": "--cpus",
    "cpuset": "--cpuset-cpus",
    "devices": "--device",
    "dns": "--dns",
    "dns_options": "--dns-option",
    "dns_search": "--dns-search",
    "domain_name": "--domainname",
    "expose": "--expose",
    "extra_hosts": "--add-host",
    "group_add": "--group-add",
    "init": "--init",
    "ipc": "--ipc",
    "labels": "--label",
    "memory": "--memory",
    "memory_reservation": "--memory-reservation",
    "memory_swap": "--memory-swap",
    "oci_runtime": "--runtime",
    "oom_score_adj": "--oom-score-adj",
    "pid": "--pid",
    "pids_limit": "--pids-limit",
    "privileged": "--privileged",
    "read_only": "--read-only",
    "security_options": "--security-opt",
    "stdin_open": "--interactive",
    "stop_signal": "--stop-signal",
    "sysctls": "--sysctl",
    "tty": "--tty",
}


def container_flags(settings: ContainerSettings) -> tuple[str, ...]:
    """Return the flags for the settings that Forge passes to the engine unchanged.

    Each flag and its value form one argument, so that no value can be mistaken for a flag.
    """
    flags = []
    for field, flag in _FLAGS.items():
        for value in _values(getattr(settings, field)):
            flags.append(f"{flag}={value}")
    for name, limit in sorted((settings.ulimits or {}).items()):
        flags.append(f"--ulimit={name}={limit.soft}:{limit.hard}")
    if settings.stop_grace_period is not None:
        flags.append(f"--stop-timeout={math.ceil(seconds(settings.stop_grace_period))}")
    return tuple(flags)


def _values(setting: object) -> list[str]:
    match setting:
        case None:
            return []
        case bool():
            return [str(setting).lower()]
        case dict():
            return [f"{name}={value}" for name, value in sorted(setting.items())]
        case tuple():
            return list(setting)
        case _:
            return [str(setting)]
