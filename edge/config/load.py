"""Load the configuration file and check the rules that span its sections.

No other file is opened here. Filter options are validated by `edge.filters.registry`.
"""

import ipaddress
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path as FilesystemPath
from typing import Any

from pydantic import Field

from edge.config import document, validate
from edge.config.clusters import Cluster
from edge.config.document import YamlDocument
from edge.config.expand import LoadContext
from edge.config.limit_mistakes import find_mistakes
from edge.config.model import Gateway, Listener
from edge.config.problems import ConfigProblem, ConfigRejected, Path, did_you_mean
from edge.config.short_billing import unknown_prices
from edge.config.short_expansion import expand_short_form
from edge.config.short_form import ShortForm, conflicts, is_short_form
from edge.config.validate import ValidationResult
from edge.config.values import split_address
from grid.contract.text import text_of
from grid.telemetry.binding import may_bind
from praxis_frozen import Frozen


class LoadedConfig(Frozen):
    """A parsed configuration, with invalid parts dropped so that further problems can be found.

    problems: the errors found so far; `edge.server.build` adds its own and rejects the configuration.
    dropped: paths in the file of the values that were dropped or replaced.
    warnings: settings that are valid, but probably mistaken.
    """

    gateway: Gateway
    document: YamlDocument
    load_context: LoadContext
    dropped: frozenset[Path] = frozenset()
    problems: tuple[ConfigProblem, ...] = ()
    warnings: tuple[ConfigProblem, ...] = ()

    def is_intact(self, path: Path, depth: int = 100) -> bool:
        """Return whether validation dropped no invalid value at *path*, or up to *depth* levels below it."""
        here = self.document.origin(path)
        return not any(out[: len(here)] == here and len(out) <= len(here) + depth for out in self.dropped)

    def dropped_names(self, kind: str) -> frozenset[str] | None:
        """Return the names of the clusters or filter chains that validation dropped as invalid.

        *kind* is the list to look in: `clusters` or `filter_chains`. Returns None if a dropped entry has no
        readable name.
        """
        here = self.document.origin((kind,))
        listed = self.document.value.get(here[0]) if isinstance(self.document.value, Mapping) else None
        names: set[str] = set()
        for out in self.dropped:
            if out[:1] != here or not (len(out) < 3 or out[2:] == ("name",)):
                continue
            at = out[1] if len(out) > 1 else None
            item = listed[at] if isinstance(listed, list) and isinstance(at, int) else None
            name = item.get("name") if isinstance(item, Mapping) else None
            if not isinstance(name, str):
                return None
            names.add(name)
        return frozenset(names)


IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address


class _PartialGateway(Gateway):
    """A variant of the root configuration model that allows an empty list of listeners.

    It lets the rest of a file be checked after every listener was dropped as invalid.
    """

    listeners: list[Listener] = Field(default_factory=list)


# An invalid name or address is replaced by one of these, so that the rest of its section can still be checked
# in the same run.
_PLACEHOLDERS = {"name": "unnamed-{}", "address": "127.0.0.1:0"}


def load(file: FilesystemPath, environ: Mapping[str, str]) -> LoadedConfig:
    """Read and validate *file*. Raises ConfigRejected if it is unreadable or invalid."""
    return _require_valid(load_partial(file, environ))


def parse(file: str, text: str, load_context: LoadContext) -> LoadedConfig:
    """Parse and validate configuration text. Raises ConfigRejected."""
    return _require_valid(parse_partial(file, text, load_context))


def _require_valid(loaded: LoadedConfig) -> LoadedConfig:
    if loaded.problems:
        raise ConfigRejected(loaded.problems)
    return loaded


def load_partial(file: FilesystemPath, environ: Mapping[str, str]) -> LoadedConfig:
    """Load the valid parts of the configuration *file*, and collect the problems of the rest.

    Raises ConfigRejected if the file is unreadable or not YAML, or if too little of it is valid. A short-form
    file with an invalid or conflicting setting is rejected too, since it cannot be expanded.
    """
    return parse_partial(str(file), read_text(file), LoadContext(environ, file.parent))


def read_text(file: FilesystemPath) -> str:
    """Return the text of the configuration *file*. Raises ConfigRejected if it is unreadable or not UTF-8.

    An oversized file is read only to one byte past the size limit, so that the parser rejects it.
    """
    try:
        with file.open("rb") as opened:
            content = opened.read(document.MAX_BYTES + 1)
        return text_of(content) if len(content) <= document.MAX_BYTES else content.decode(errors="replace")
    except (OSError, UnicodeDecodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "is not UTF-8"
        raise ConfigRejected([ConfigProblem(str(file), 0, 0, "", f"cannot be read: {why}")]) from None


def parse_partial(file: str, text: str, load_context: LoadContext) -> LoadedConfig:
    """Parse the valid parts of *text* and collect its problems, like `load_partial`."""
    read = document.read(file, text)
    mistakes, warnings = find_mistakes(read)
    if is_short_form(read.value):
        read = _expand(read, load_context, mistakes)
    first = validate.validate_model(Gateway, read.value, read, load_context, placeholders=_PLACEHOLDERS)
    rest: ValidationResult[Any] = first
    if first.model is None:
        rest = validate.validate_model(
            _PartialGateway, read.value, read, load_context, placeholders=_PLACEHOLDERS
        )
    problems = [*mistakes, *read.problems, *first.problems, *rest.problems]
    if rest.model is None:
        raise ConfigRejected(problems)
    loaded = LoadedConfig(rest.model, rest.document, load_context, rest.dropped)
    problems += [loaded.document.problem(path, why) for rule in RULES for path, why in rule(loaded.gateway)]
    problems += [loaded.document.problem(path, why) for path, why in _chains_exist(loaded)]
    problems += [loaded.document.problem(path, why) for path, why in _admin_is_private(loaded)]
    return replace(loaded, problems=tuple(dict.fromkeys(problems)), warnings=warnings)


def _expand(read: YamlDocument, load_context: LoadContext, mistakes: Iterable[ConfigProblem]) -> YamlDocument:
    """Expand a short-form file, and return the full document, whose paths are absolute.

    Raises ConfigRejected, which also lists the *mistakes* that were found before.
    """
    folder = load_context.folder.absolute()
    context = replace(load_context, folder=folder.resolve() if ".." in folder.parts else folder)
    found = validate.validate_model(ShortForm, read.value, read, context)
    problems = [*read.problems, *found.problems]
    if found.model is not None and not problems:
        errors = [*conflicts(found.model), *unknown_prices(found.model)]
        problems = [read.problem(path, why) for path, why in errors]
    if found.model is None or problems:
        raise ConfigRejected([*mistakes, *problems])
    return expand_short_form(found.model, read, context.folder)


def _names_are_unique(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    yield from _duplicates("listeners", [listener.name for listener in gateway.listeners])
    yield from _duplicates("filter_chains", [chain.name for chain in gateway.filter_chains])
    yield from _duplicates("clusters", [cluster.name for cluster in gateway.clusters])


def _filter_names_are_unique(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    """Yield a problem for each filter name that is repeated within a chain.

    Names must be unique because they identify a filter's state across reloads.
    """
    for index, chain in enumerate(gateway.filter_chains):
        seen = set[str]()
        for at, entry in enumerate(chain.filters):
            if entry.name is not None and entry.name in seen:
                yield ("filter_chains", index, "filters", at, "name"), f"{entry.name!r} appears twice"
            seen.add(entry.name or "")


def _duplicates(kind: str, names: Iterable[str]) -> Iterator[tuple[Path, str]]:
    seen = set[str]()
    for index, name in enumerate(names):
        if name in seen:
            yield (kind, index, "name"), f"{name!r} appears twice"
        seen.add(name)


def _addresses_are_unique(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    """Yield a problem for each listener or admin address whose IP and port are already in use.

    A wildcard such as `0.0.0.0` overlaps every address of its IP family. Port 0 never conflicts.
    """
    seen = dict[int, list[tuple[IpAddress, str]]]()
    for path, address, name in _addresses(gateway):
        host, port = split_address(address)
        ip, there = ipaddress.ip_address(host), seen.setdefault(port, [])
        if port and (taken := [who for other, who in there if _overlap(ip, other)]):
            yield path, f"{taken[0]} already listens on this address"
        there.append((ip, name))


def _addresses(gateway: Gateway) -> Iterator[tuple[Path, str, str]]:
    """Yield each listening address as (its path in the file, the address, its listener or admin setting)."""
    for index, listener in enumerate(gateway.listeners):
        yield ("listeners", index, "address"), listener.address, listener.name
    admin = gateway.admin
    if admin is None:
        return
    yield ("admin", "address"), admin.address, "admin"
    if admin.readiness_address is not None:
        yield ("admin", "readiness_address"), admin.readiness_address, "admin.readiness_address"
    if admin.status is not None:
        yield ("admin", "status", "address"), admin.status.address, "admin.status"


def _overlap(one: IpAddress, other: IpAddress) -> bool:
    return one == other or (one.version == other.version and (one.is_unspecified or other.is_unspecified))


def _chains_exist(loaded: LoadedConfig) -> Iterator[tuple[Path, str]]:
    # A chain that was dropped as invalid has its own error, and must not also be reported as missing. If its
    # name is unreadable, any listener may have meant that chain.
    dropped = loaded.dropped_names("filter_chains")
    if dropped is None:
        return
    known = [*(chain.name for chain in loaded.gateway.filter_chains), *dropped]
    for index, listener in enumerate(loaded.gateway.listeners):
        for at, name in enumerate(listener.filter_chains):
            if name not in known:
                yield (
                    ("listeners", index, "filter_chains", at),
                    f"no chain {name!r}{did_you_mean(name, known)}",
                )


def _admin_is_private(loaded: LoadedConfig) -> Iterator[tuple[Path, str]]:
    admin = loaded.gateway.admin
    if admin is None or loaded.gateway.insecure_options.allow_public_admin:
        return
    if not may_bind(split_address(admin.address)[0], loaded.load_context.environ.get("POD_IP", "")):
        why = f"{split_address(admin.address)[0]} is not loopback or private"
        yield ("admin", "address"), f"{why} (insecure_options.allow_public_admin)"
    status = admin.status
    if status and status.tls.client_cert_mode != "require" and not may_bind(split_address(status.address)[0]):
        why = f"{split_address(status.address)[0]} is not loopback or private"
        yield ("admin", "status", "address"), f"{why}, and tls.client_cert_mode is not require"


def _tls_names_the_server(gateway: Gateway) -> Iterator[tuple[Path, str]]:
    if gateway.insecure_options.allow_tls_without_sni:
        return
    for index, cluster in enumerate(gateway.clusters):
        if lacks_sni(cluster):
            yield ("clusters", index, "tls"), "sni is required unless verify is false"


def lacks_sni(cluster: Cluster) -> bool:
    return cluster.tls is not None and cluster.tls.verify and cluster.tls.sni is None


type Rule = Callable[[Gateway], Iterator[tuple[Path, str]]]
RULES: tuple[Rule, ...] = (
    _names_are_unique,
    _filter_names_are_unique,
    _addresses_are_unique,
    _tls_names_the_server,
)
