"""Tables of the Compose keys that Forge supports, ignores or warns about. Other keys are refused.

In a path, `*` stands for a name. The entries of a list have the path of the list.
"""

from forge.spec.compose.project import Project
from forge.spec.parser.nodes import Path

RENAMED = {
    "cap_add": "capAdd",
    "cap_drop": "capDrop",
    "cgroup": "cgroup",
    "cpu_shares": "cpuShares",
    "cpus": "cpus",
    "cpuset": "cpuset",
    "dns": "dns",
    "dns_opt": "dnsOptions",
    "dns_search": "dnsSearch",
    "domainname": "domainName",
    "entrypoint": "entrypoint",
    "expose": "expose",
    "group_add": "groupAdd",
    "hostname": "hostname",
    "init": "init",
    "ipc": "ipc",
    "labels": "labels",
    "mem_limit": "memory",
    "mem_reservation": "memoryReservation",
    "memswap_limit": "memorySwap",
    "oom_score_adj": "oomScoreAdj",
    "pid": "pid",
    "pids_limit": "pidsLimit",
    "privileged": "privileged",
    "read_only": "readOnly",
    "runtime": "ociRuntime",
    "shm_size": "shmSize",
    "stdin_open": "stdinOpen",
    "stop_signal": "stopSignal",
    "sysctls": "sysctls",
    "tty": "tty",
    "working_dir": "workingDir",
    "deploy.resources.limits.cpus": "cpus",
    "deploy.resources.limits.memory": "memory",
    "deploy.resources.limits.pids": "pidsLimit",
    "deploy.resources.reservations.memory": "memoryReservation",
}
"""The forge.yaml field for each key of a Compose service whose value is copied unchanged."""

SUPPORTED = {
    "": "name",
    "services.*": (
        "command container_name devices env_file environment extends extra_hosts image label_file links "
        "network_mode platform profiles pull_policy restart scale security_opt stop_grace_period tmpfs "
        f"ulimits user {' '.join(RENAMED)}"
    ),
    "services.*.build": "additional_contexts args context dockerfile ssh target",
    "services.*.build.secrets": "source target",
    "services.*.configs": "gid mode source target uid",
    "services.*.depends_on.*": "condition required",
    "services.*.deploy": "replicas restart_policy.condition restart_policy.max_attempts",
    "services.*.healthcheck": "disable interval retries start_period test timeout",
    "services.*.networks.*": "aliases ipv4_address",
    "services.*.ports": "host_ip protocol published target",
    "services.*.secrets": "gid mode source target uid",
    "services.*.volumes": (
        "bind.create_host_path bind.propagation bind.selinux read_only source target tmpfs.mode tmpfs.size "
        "type volume.nocopy"
    ),
    "configs.*": "content environment file",
    "networks.*": "driver internal ipam.config.gateway ipam.config.subnet ipam.driver name",
    "secrets.*": "environment file",
    "volumes.*": "driver driver_opts name",
}
IGNORED = {
    "": "version",
    "services.*": "annotations attach develop logging pull_refresh_after",
    "services.*.build": "cache_from cache_to labels no_cache no_cache_filter provenance pull sbom tags",
    "services.*.build.secrets": "gid mode uid",
    "services.*.depends_on.*": "restart",
    "services.*.deploy": (
        "endpoint_mode labels mode placement resources.reservations.cpus restart_policy.delay "
        "restart_policy.window rollback_config update_config"
    ),
    "services.*.healthcheck": "start_interval",
    "services.*.networks.*": "gw_priority priority",
    "services.*.ports": "app_protocol mode name",
    "services.*.volumes": "consistency volume.labels",
    "configs.*": "labels name",
    "networks.*": "attachable ipam.config.ip_range labels",
    "secrets.*": "labels name",
    "volumes.*": "external labels",
}
"""The Compose keys that are accepted, but not translated into a field of forge.yaml.

Most have no effect on a lab. The exceptions are a volume's `external`, which causes a warning, and `restart`
under `depends_on`, which is kept in the project's `ProjectIdentity`.
"""
NOT_APPLIED = {
    "services.*.networks.*": "driver_opts interface_name ipv6_address link_local_ips mac_address",
    "networks.*": "driver_opts enable_ipv4 enable_ipv6 external ipam.config.aux_addresses ipam.options",
}
"""The Compose network options that Forge ignores with a warning.

networks.py refuses the `driver_opts` that restrict access.
"""

_REASONS = {
    "external": "a lab uses only what it creates",
    "external_links": "a lab uses only what it creates",
    "volumes_from": "mount a named volume in both services",
    "post_start": "run the command in a service that depends on this one",
    "pre_start": "run the command in a service that this one depends on",
}


def key_paths(table: dict[str, str]) -> set[tuple[str, ...]]:
    paths = set()
    for parent, keys in table.items():
        for key in keys.split():
            paths.add(tuple(f"{parent}.{key}".lstrip(".").split(".")))
    return paths


def reject_unknown_keys(project: Project) -> None:
    """Record an error on *project* for each Compose key that Forge does not support.

    The network options that Forge ignores get a warning instead. `x-` keys, and keys with an empty or default
    value, are accepted.
    """
    accepted = key_paths(SUPPORTED) | key_paths(IGNORED)
    not_applied = key_paths(NOT_APPLIED)
    parents: set[tuple[str, ...]] = set()
    for known in accepted | not_applied:
        parents.update(known[:length] for length in range(len(known)))

    def visit(value: object, pattern: tuple[str, ...], path: Path) -> None:
        if pattern in accepted or _is_default(pattern, value):
            return
        if pattern in not_applied:
            project.leave_out(path, "the lab has its own IPv4 network")
        elif pattern not in parents:
            project.refuse(path, _REASONS.get(pattern[-1], ""))
        elif isinstance(value, list):
            for item in value:
                visit(item, pattern, path)
        elif isinstance(value, dict):
            for key, inner in value.items():
                if (*pattern, "*") in parents:
                    visit(inner, (*pattern, "*"), (*path, key))
                elif not key.startswith("x-"):
                    visit(inner, (*pattern, key), (*path, key))

    visit(project.model, (), ())


def _is_default(pattern: tuple[str, ...], value: object) -> bool:
    """Whether a Compose value is empty or a default that needs no support, as `external: false`."""
    if pattern[-1:] == ("enable_ipv4",):
        return value is True
    return value is False or value in (None, {}, [])
