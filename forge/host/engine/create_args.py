"""Build the arguments of `container create` and `network create`. No I/O.

python-on-whales' own methods do not fit: one puts environment values in argv, the other has no --ip-range.
"""

import csv
import hashlib
import io
import re
from collections.abc import Iterable, Mapping
from ipaddress import IPv6Network, ip_network

from forge.errors import OperationFailed
from forge.host.engine.labels import RESTART_POLICY, Labels
from forge.host.engine.models import NetworkInfo
from forge.host.engine.users import mounts_state
from forge.plan.resources import Mount, NetworkMode, NetworkResource, ServiceResource
from praxis_frozen import Frozen

_MAX_ENV_LINE = 60_000
"""The longest env-file line that Forge writes, in bytes. The clients reject lines over 64 KiB."""

_MTU = "com.docker.network.driver.mtu"
_CLIENT_SETTING = re.compile(r"PATH|HOME|DOCKER_(HOST|CONTEXT|CONFIG)|CONTAINER_HOST|(LD|DYLD|XDG)_\w+")


class HostUser(Frozen):
    """The settings with which a container runs as the same Unix user as Forge.

    Attributes:
        user: The user's `uid:gid` as containers see it, or None if Forge runs as root.
        group: The gid of the lab's state directory on this machine.
        keep_id: True if the user must be mapped to the same uid inside the container, as on rootless Podman.
        gids: The container's gid for each host gid, on rootless Docker. None if gids are not translated.
    """

    user: str | None
    group: int
    keep_id: bool = False
    gids: Mapping[int, int] | None = None

    @classmethod
    def of(cls, uid: int, gid: int, group: int, rootless: str | None) -> HostUser:
        """Return the settings with which a container runs as the user *uid* and group *gid* of this machine.

        Args:
            group: The gid of the lab's state directory.
            rootless: `docker` or `podman` if the engine is rootless, or else None. Rootless Docker maps the
                user to root inside containers.
        """
        if uid and rootless == "docker":
            return cls("0:0", group, gids={gid: 0})
        return cls(f"{uid}:{gid}" if uid else None, group, keep_id=bool(uid and rootless))

    @property
    def container_group(self) -> int | None:
        """The gid that the group of the lab's state directory has inside containers.

        It is None if rootless Docker does not map that group.
        """
        return self.group if self.gids is None else self.gids.get(self.group)


def network_args(network: NetworkResource, labels: Labels, bridge: NetworkInfo | None = None) -> list[str]:
    """Return the arguments of `network create`, with the options that kind gives its own network.

    *bridge* is Docker's default network, or None on Podman.
    """
    subnet = ip_network(network.subnet)
    args = ["--driver", "bridge", "--subnet", str(subnet), "--gateway", str(subnet[1])]
    args += _each("--ip-range", [network.dynamic])
    if network.ipv6:
        unique = hashlib.sha256(f"{network.name} {subnet}".encode()).digest()[:7]
        args.extend(["--ipv6", "--subnet", str(IPv6Network((b"\xfd" + unique + bytes(8), 64)))])
    if bridge is not None:
        args += ["--opt", "com.docker.network.bridge.enable_ip_masquerade=true"]
        # 1500 is reported when nothing is set, and would override the engine's default-network-opts.
        if (mtu := bridge.options.get(_MTU, "1500")) != "1500":
            args += ["--opt", f"{_MTU}={mtu}"]
    args += _labels(labels)
    return [*args, network.name]


def container_args(
    service: ServiceResource,
    labels: Labels,
    host_user: HostUser,
    *,
    podman: bool = False,
    health_port: int | None = None,
) -> list[str]:
    """Return the arguments of `container create` for a service.

    The caller must also pass the env file and variables from `split_env`. *health_port* is published on a
    free loopback port.
    """
    restart = restart_policy(service)
    args = ["--name", service.container, "--pull", "never", "--restart", restart, *service.flags]
    default_hostname = None if service.network is NetworkMode.HOST else service.name
    args += _each("--hostname", [service.hostname or default_hostname])
    args += _labels({**labels, RESTART_POLICY: restart})
    # Every engine can read this driver back. The limits keep a long-running lab from filling the disk.
    args.extend(["--log-driver", "json-file", "--log-opt", "max-size=20m"])
    args.extend(["--http-proxy=false"] if podman else ["--log-opt", "max-file=3"])
    args.extend(["--env-file", "/dev/stdin"])
    args += _each("--env", split_env(service)[1])
    for mount in service.mounts:
        args.extend(_mount(mount))
    args += _each("--tmpfs", service.tmpfs)
    args += _each("--user", [service.user or _user(service, host_user)])
    args += _each("--workdir", [service.working_dir])
    args += _each("--shm-size", [service.shm_bytes and str(service.shm_bytes)])
    args += ["--userns=keep-id"] if host_user.keep_id else []
    if service.inherit_host_group and host_user.container_group is not None:
        args += ["--group-add", str(host_user.container_group)]
    program, *leading = service.entrypoint or ("",)
    args += [f"--entrypoint={program}"] if service.entrypoint is not None else []
    return [*args, *_network(service, health_port), "--", service.image, *leading, *service.args]


def restart_policy(service: ServiceResource) -> str:
    return (
        f"{service.restart.value}:{service.max_restarts}" if service.max_restarts else service.restart.value
    )


def split_env(service: ServiceResource) -> tuple[bytes, Mapping[str, str]]:
    """Return a service's variables as an env file, and a mapping of those that an env file cannot hold.

    The file is passed to `docker create` on stdin. The mapping has the multi-line and very long values, which
    are passed in the docker command's own environment. POD_IP is added if the service has a fixed address.
    Raises OperationFailed FG0313 for a value that cannot be passed either way.
    """
    values = {} if service.address is None else {"POD_IP": service.address}
    values |= {name: secret.reveal() for name, secret in service.env.items()}
    env_file, inherited = b"", {}
    for name, value in values.items():
        if re.search("[\0\ud800-\udfff]", value):
            raise _invalid_env(service, name, "contains a NUL byte or is not UTF-8")
        line = f"{name}={value}\n".encode()
        if len(line) <= _MAX_ENV_LINE and "\n" not in value and "\r" not in value:
            env_file += line
        elif _CLIENT_SETTING.fullmatch(name):
            raise _invalid_env(service, name, "must be one line, because the engine's client reads it too")
        else:
            inherited[name] = value
    return env_file, inherited


def unset_variables(service: ServiceResource, client_environ: Mapping[str, str]) -> list[str]:
    """Return the names of the image's environment variables that are to be unset in a service's container.

    Settings that the docker client itself reads, such as PATH, cannot be unset and are left out.
    """
    names = []
    for name in service.unset_env:
        is_client_setting = name in client_environ and _CLIENT_SETTING.fullmatch(name)
        if name not in service.env and name != "POD_IP" and not is_client_setting:
            names.append(name)
    return names


def _invalid_env(service: ServiceResource, name: str, problem: str) -> OperationFailed:
    return OperationFailed(
        "FG0313",
        f"service {service.name!r} cannot start",
        why=f"the value of {name} {problem}",
        hint="correct the value, or mount it as a file",
        changed=False,
    )


def _user(service: ServiceResource, host_user: HostUser) -> str | None:
    """Return the `--user` for a service that sets none, or None to keep the image's user.

    It is `host_user.user` if that is set. Otherwise it is root if the service mounts files from the lab's
    state directory, which only root can read when Forge runs as root.
    """
    return host_user.user or ("0:0" if mounts_state(service) else None)


def _mount(mount: Mount) -> tuple[str, str]:
    """Return the `--volume` or `--mount` flag for a mount, with its value.

    Only --volume relabels or creates a source, and only --mount accepts a path with a colon.
    """
    has_colon = ":" in mount.source + mount.target
    if mount.options or (mount.engine_creates and not has_colon):
        options = ",".join(("ro" if mount.read_only else "rw", *mount.options))
        return "--volume", f"{mount.source}:{mount.target}:{options}"
    # This is a CSV record, so commas and quotes in paths need quoting.
    fields = [
        f"type={'volume' if mount.volume else 'bind'}",
        f"source={mount.source}",
        f"target={mount.target}",
    ]
    record = io.StringIO()
    csv.writer(record).writerow([*fields, "readonly"] if mount.read_only else fields)
    return "--mount", record.getvalue().removesuffix("\r\n")


def _network(service: ServiceResource, health_port: int | None) -> list[str]:
    if service.network is NetworkMode.HOST:
        return ["--network", "host"]
    if service.network is NetworkMode.ENVIRONMENT and service.network_name is not None:
        args = ["--network", service.network_name, "--network-alias", service.name]
        args += _each("--network-alias", [name for name in service.aliases if name != service.name])
        args += _each("--ip", [service.address])
    else:
        args = ["--network", "bridge"]
    for port in service.ports:
        bind = f"[{port.bind}]" if ":" in port.bind else port.bind
        args += ["--publish", f"{bind}:{port.host or ''}:{port.target}"]
    if health_port is not None:
        args += ["--publish", f"127.0.0.1::{health_port}"]
    return args


def _each(option: str, values: Iterable[object]) -> list[str]:
    """Return the option once for each value that is not None."""
    return [word for value in values if value is not None for word in (option, str(value))]


def _labels(labels: Labels) -> list[str]:
    return _each("--label", (f"{key}={value}" for key, value in labels.items()))
