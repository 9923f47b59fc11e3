"""Read the operator's process settings from environment variables. Policy comes from the CRDs."""

from collections.abc import Mapping
from dataclasses import field
from pathlib import Path

from grid.contract.names import PROBE_SECRET
from grid.contract.overlay import is_identifier
from grid.folder import layout
from grid.folder.settings_file import read_variables
from grid.kube.leader_election import LeaseTiming
from grid.mesh.addresses import is_numeric, split
from grid.mesh.settings import GatewayService, MeshSettings
from grid.reconcile.observe.probe_credentials import DEFAULT_FOLDER
from grid.telemetry.binding import may_bind
from praxis_frozen import Frozen


class SettingsInvalid(Exception):
    """An environment variable is missing or invalid."""


class OperatorSettings(Frozen):
    """The operator's process settings.

    site: the local site's name, from GRID_SITE. A pinned certificate must have it as its common name.
    tls: the directory with tls.crt, tls.key and ca.crt.
    lease: the timing of leader election, derived from GRID_LEASE_S.
    local_gateway: the `host:port` at which this site reaches its own provider gateway, or "" if not set.
    """

    site: str
    namespace: str
    instance: str
    admin_host: str
    admin_port: int
    tls: Path
    lease: LeaseTiming
    probe_every_s: float
    mesh: MeshSettings = field(default_factory=MeshSettings)
    probe_credentials: Path = DEFAULT_FOLDER
    local_gateway: str = ""


def read_settings(env: Mapping[str, str], instance: str) -> OperatorSettings:
    """Parse the environment. *instance* identifies this replica. Raises SettingsInvalid."""
    site = env.get("GRID_SITE", "")
    if not is_identifier(site):
        raise SettingsInvalid("GRID_SITE must name this operator's site")
    admin = split(env.get("GRID_ADMIN_ADDR", f"{env.get('POD_IP', '127.0.0.1')}:9090"))
    if admin is None or not may_bind(admin[0], env.get("POD_IP", "")):
        raise SettingsInvalid("GRID_ADMIN_ADDR must be a loopback or private address, or POD_IP, with a port")
    lease_s = _seconds(env, "GRID_LEASE_S", 15.0)
    local_gateway = env.get("GRID_GATEWAY_LOCAL", "")
    if local_gateway and split(local_gateway) is None:
        raise SettingsInvalid("GRID_GATEWAY_LOCAL must be a host with a port")
    return OperatorSettings(
        site=site,
        namespace=env.get("GRID_NAMESPACE", "grid-system"),
        instance=instance,
        admin_host=admin[0],
        admin_port=admin[1],
        tls=Path(env.get("GRID_TLS_DIR", "/etc/grid/site-tls")),
        lease=LeaseTiming(lease_s, lease_s * 2 / 3, lease_s / 6),
        probe_every_s=_seconds(env, "GRID_PROBE_EVERY_S", 2.0),
        mesh=_mesh(env),
        probe_credentials=Path(env.get("GRID_PROBE_AUTH_DIR") or DEFAULT_FOLDER),
        local_gateway=local_gateway,
    )


def folder_environment(root: Path, env: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for running on a site's folder: its `operator.env`, overridden by *env*.

    Raises SettingsInvalid.
    """
    variables = {
        "GRID_TLS_DIR": str(root / layout.TLS),
        "GRID_PROBE_AUTH_DIR": str(root / layout.CREDENTIALS / PROBE_SECRET),
    }
    path = root / layout.SETTINGS
    try:
        variables |= read_variables(root)
    except layout.FolderError as error:
        raise SettingsInvalid(str(error)) from None
    except OSError as error:
        if not (isinstance(error, FileNotFoundError) and "GRID_SITE" in env):
            raise SettingsInvalid(
                f"cannot read {path}: {error.strerror}; --dir takes a site's folder, such as sites/east, as "
                "`grid-admin join --host` writes it"
            ) from None
    # There is no Pod to label, also if this machine is a container.
    return variables | dict(env) | {"POD_NAME": ""}


def _mesh(env: Mapping[str, str]) -> MeshSettings:
    bind = split(env.get("GRID_SWIM_BIND") or f"{env.get('POD_IP', '127.0.0.1')}:7946")
    if bind is None or not is_numeric(bind[0]):
        raise SettingsInvalid("GRID_SWIM_BIND must be an address of this machine with a port")
    advertise = env.get("GRID_SWIM_ADVERTISE", "")
    if advertise and split(advertise) is None:
        raise SettingsInvalid("GRID_SWIM_ADVERTISE must be a host with a port")
    gateway = _gateway_service(env.get("GRID_GATEWAY_SERVICE", ""))
    faults = env.get("GRID_TEST_FAULTS") == "1"
    service = "" if advertise else env.get("GRID_SWIM_SERVICE", "")
    return MeshSettings(*bind, advertise, gateway, env.get("POD_NAME", ""), faults, service)


def _gateway_service(text: str) -> GatewayService | None:
    if not text:
        return None
    namespace, _, rest = text.partition("/")
    place = split(rest)
    if not namespace or place is None:
        raise SettingsInvalid("GRID_GATEWAY_SERVICE must be namespace/name:port")
    return GatewayService(namespace, *place)


def _seconds(env: Mapping[str, str], name: str, default: float) -> float:
    try:
        found = float(env.get(name, default))
    except ValueError:
        found = 0.0
    if not 0.05 <= found <= 3600:
        raise SettingsInvalid(f"{name} must be 0.05 to 3600 seconds")
    return found
