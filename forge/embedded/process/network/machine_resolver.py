"""Read this machine's DNS settings, and check whether a lookup would reach the lab's name server."""

import contextlib
from collections.abc import Iterator, Mapping
from ipaddress import ip_address
from pathlib import Path

from forge.embedded.process.kernel import procfs
from praxis_frozen import Frozen

DNS_PORT = 53
DAEMON_SOCKETS = ("/run/systemd/resolve/io.systemd.Resolve", "/var/run/nscd/socket", "/run/nscd/socket")
"""The Unix sockets of systemd-resolved and nscd, which look up names for the C library.

Forge makes them seem absent to a lab's processes. The library then sends DNS queries itself, which the lab's
name server can answer.
"""

_DOCKER_RESOLVER = "127.0.0.11"
_ETC = Path("/etc")


class ResolverSettings(Frozen):
    """The content of resolv.conf."""

    servers: tuple[str, ...]
    search: tuple[str, ...]
    options: tuple[str, ...]

    def upstream_of(self, address: str) -> str | None:
        """Return the real DNS server for queries that a process sends to *address*.

        That is *address* itself if resolv.conf lists it, and the first listed server for Docker's 127.0.0.11.
        Any other address gives None.
        """
        for server in self.servers:
            with contextlib.suppress(ValueError):
                if ip_address(server.partition("%")[0]) == ip_address(address.partition("%")[0]):
                    return address
        return self.servers[0] if address == _DOCKER_RESOLVER else None


def settings(etc: Path = _ETC) -> ResolverSettings:
    servers, search, options = [], [], []
    for keyword, *values in _lines(etc / "resolv.conf"):
        if keyword == "nameserver":
            servers += values[:1]
        elif keyword in ("search", "domain"):
            search = [domain.lower().strip(".") for domain in values]
        elif keyword == "options":
            options += values
    return ResolverSettings(tuple(servers or ["127.0.0.1"]), tuple(search), tuple(options))


def with_bare_names_first(env: Mapping[str, str]) -> dict[str, str]:
    """Return *env* with `ndots:0` added to RES_OPTIONS, as Docker sets it.

    glibc then looks up a name such as `db` as it is, before it appends the DNS search domains.
    """
    return {**env, "RES_OPTIONS": f"ndots:0 {env.get('RES_OPTIONS', '')}".strip()}


def asks_dns(etc: Path = _ETC) -> bool:
    return "dns" in _sources(etc)


def why_bypassed(name: str, *, is_own_hostname: bool, etc: Path = _ETC) -> str:
    """Return why the machine's resolver settings would keep a lookup of *name* from the lab's DNS.

    An example is an entry in /etc/hosts. Returns "" if the lookup would reach the lab's name server.
    """
    sources = _sources(etc)
    if "dns" not in sources:
        return "the `hosts` line of /etc/nsswitch.conf lacks `dns`"
    if "use-vc" in settings(etc).options:
        return "/etc/resolv.conf sends lookups over TCP (`use-vc`)"
    earlier = sources[: sources.index("dns")]
    if is_own_hostname and "myhostname" in earlier:
        return "`myhostname` in /etc/nsswitch.conf answers with this machine's address"
    for address, *names in _lines(etc / "hosts") if "files" in earlier else ():
        if name.lower() in map(str.lower, names):
            return f"/etc/hosts gives it the address {address}"
    return ""


def _sources(etc: Path) -> list[str]:
    for words in _lines(etc / "nsswitch.conf"):
        database, _, sources = " ".join(words).partition(":")
        if database.strip() == "hosts":
            return sources.split()
    return ["files", "dns"]


def _lines(path: Path) -> Iterator[list[str]]:
    for line in procfs.read(str(path)).decode(errors="replace").splitlines():
        words = line.partition("#")[0].split()
        if words:
            yield words
