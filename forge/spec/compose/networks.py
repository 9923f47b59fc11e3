"""Translate a Compose project's networks, host names and ports. All its networks become one."""

from ipaddress import IPv4Network

from forge.spec.compose.project import USE_ATTACH, Fields, Project, nested

_MODES = {None: "environment", "host": "host", "bridge": "none", "default": "none"}
_TRUE = ("1", "t", "true")
_OPEN_VALUES = {
    "com.docker.network.bridge.enable_icc": _TRUE,
    "com.docker.network.bridge.enable_ip_masquerade": _TRUE,
    "com.docker.network.bridge.gateway_mode_ipv4": ("nat", "nat-unprotected"),
    "com.docker.network.bridge.host_binding_ipv4": ("0.0.0.0",),  # noqa: S104
    "com.docker.network.bridge.inhibit_ipv4": ("0", "f", "false"),
    "isolate": ("0", "f", "false"),
    "no_default_route": ("0", "f", "false"),
}
"""For each `driver_opts` key that can restrict access, the values that leave access open."""


def lab_subnet(project: Project) -> str | None:
    """Record the problems of a project's networks, and return the subnet for the lab, or None.

    It is the IPv4 subnet that the Compose file declares for its only network, or for the network that has
    fixed addresses.
    """
    networks = project.section("networks")
    if len(networks) > 1:
        message = f"the networks {', '.join(networks)} become one, so every service can reach every other"
        project.warn(("networks",), message, "`fault partition` separates services")
    for name, network in networks.items():
        for option, value in (network.get("driver_opts") or {}).items():
            if option in _OPEN_VALUES and str(value).lower() not in _OPEN_VALUES[option]:
                project.refuse(("networks", name, "driver_opts", option), "ignoring it would widen access")
        driver = network.get("driver", "bridge")
        # Other drivers do not behave like the lab's bridge. A macvlan network, for example, publishes no port
        # on this machine.
        if driver not in ("bridge", "default"):
            project.refuse(("networks", name, "driver"), "the lab's network is a bridge")
        if nested(network, "ipam.driver") not in (None, "default"):
            project.leave_out(("networks", name, "ipam", "driver"), "Forge assigns the addresses")
        has_own_name = network.get("name") not in (None, f"{project.model.get('name')}_{name}")
        if has_own_name and not network.get("external"):  # an external network has its own warning
            message = f"the network {name} loses its `name` in the lab, so no other project can join it"
            project.warn(("networks", name, "name"), message, USE_ATTACH)
        if network.get("internal"):
            message = f"the network {name} is internal, but in the lab its services can reach other machines"
            project.warn(("networks", name, "internal"), message)
    candidates = _with_fixed_addresses(project) or list(networks)
    return _subnet(candidates[0], project) if len(candidates) == 1 else None


def _with_fixed_addresses(project: Project) -> list[str]:
    found: list[str] = []
    for name, service in project.section("services").items():
        for network, attachment in service.get("networks", {}).items():
            if not nested(attachment, "ipv4_address") or network in found:
                continue
            if found:
                reason = f"the lab has one subnet, and {found[0]} has fixed addresses too"
                project.refuse(("services", name, "networks", network, "ipv4_address"), reason)
            found.append(network)
    return found


def _subnet(name: str, project: Project) -> str | None:
    pools = nested(project.section("networks")[name], "ipam.config")
    if not pools:
        return None
    path = ("networks", name, "ipam", "config")
    ipv4_pools = [pool for pool in pools if "." in pool.get("subnet", "")]
    if len(pools) > 1 or not ipv4_pools:
        project.warn(path, f"of the subnets of the network {name}, the lab keeps only the first for IPv4")
    if not ipv4_pools:
        return None
    pool = ipv4_pools[0]
    try:
        subnet = IPv4Network(pool.get("subnet"), strict=False)
    except ValueError:
        project.refuse(path, "its subnet is not valid")
        return None
    if pool.get("gateway") not in (None, str(subnet.network_address + 1)):
        project.leave_out((*path, "gateway"), "the gateway is the subnet's first address")
    return str(subnet)


def network_fields(name: str, replica: int, project: Project) -> Fields:
    """Return a service's network fields, such as `ports` and `aliases`, for one replica.

    Replicas are counted from 0.
    """
    service = project.section("services")[name]
    mode = service.get("network_mode")
    if mode not in _MODES:
        project.refuse(("services", name, "network_mode"), "only host and bridge are supported")
    networks = [project.section("networks")[one] for one in service.get("networks", {})]
    # The engine publishes no port of a container whose networks are all internal.
    is_internal = bool(networks) and all(one.get("internal") for one in networks)
    fields: Fields = {
        "network": _MODES.get(mode),
        "ports": [] if is_internal else [_port(port, replica) for port in service.get("ports", ())],
        "extraHosts": sorted(host.replace("=", ":", 1) for host in service.get("extra_hosts", ())),
    }
    if mode is None:
        fields["aliases"] = _aliases(name, replica, project)
    elif service.get("links"):
        project.refuse(("services", name, "links"), "names resolve only without a network_mode")
    for attachment in service.get("networks", {}).values():
        if address := nested(attachment, "ipv4_address"):
            fields["address"] = address
    return fields


def _aliases(name: str, replica: int, project: Project) -> list[str]:
    """Return the host names by which other containers would find this replica under Compose."""
    service = project.section("services")[name]
    project_name = project.model["name"]
    names = {name, service.get("container_name") or f"{project_name}-{name}-{replica + 1}"}
    if "hostname" in service:
        names.add(service["hostname"])
    for other in project.section("services").values():
        for link in other.get("links", ()):
            target, _, alias = link.partition(":")
            if target == name and alias:
                names.add(alias)
    domains = []
    for network, attachment in service.get("networks", {}).items():
        names.update(nested(attachment, "aliases") or ())
        engine_name = project.section("networks")[network]["name"]
        if engine_name != f"{project_name}_{network}":
            domains.append(engine_name)
    # Docker also resolves NAME.NETWORK, and some Compose files give a network a `name` to use it as a DNS
    # domain.
    aliases = sorted(names)
    for domain in domains:
        aliases += [f"{short}.{domain}" for short in sorted(names)]
    return aliases


def _port(port: Fields, replica: int) -> Fields:
    """Translate a Compose port into an entry of `ports` for one replica.

    If a range of host ports is published, replica 0 gets the first port, replica 1 the second, and so on.
    Replicas beyond the range get its last port.
    """
    host: int | str = str(port.get("published") or 0)
    first, _, last = str(host).partition("-")
    if first.isdecimal() and (last or first).isdecimal():
        host = min(int(first) + replica, int(last or first))
    fields = {"host": host, "container": port.get("target"), "protocol": port.get("protocol", "tcp")}
    if "host_ip" in port:
        fields["bindAddress"] = port["host_ip"]
    return fields
