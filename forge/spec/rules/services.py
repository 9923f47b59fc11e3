"""Validate service dependencies and health check ports."""

from collections.abc import Iterator

from forge.spec.dependencies import Dependency
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.graph import find_cycles
from forge.spec.services import Service
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean


def dependencies_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    declared = source.names(("spec", "services"))
    for path, service, dependency in _dependencies(environment):
        if dependency.name == service.name:
            yield source.problem("FG0122", f'"{service.name}" depends on itself', path, help="remove it")
        elif dependency.name not in declared:
            message = f'"{service.name}" depends on "{dependency.name}", and there is no such service'
            help_ = did_you_mean(dependency.name, declared - {service.name})
            yield source.problem("FG0121", message, path, help=help_)


def dependencies_are_named_once(environment: Environment, source: Source) -> Iterator[Problem]:
    seen: set[tuple[str, str]] = set()
    for path, service, dependency in _dependencies(environment):
        pair = (service.name, dependency.name)
        if pair in seen:
            message = f'"{service.name}" names "{dependency.name}" twice in dependsOn'
            yield source.problem("FG0115", message, path, help="keep one of the two")
        seen.add(pair)


def dependencies_auto_start(environment: Environment, source: Source) -> Iterator[Problem]:
    services = {s.name: s for s in environment.spec.services}
    for path, service, dependency in _dependencies(environment):
        target = services.get(dependency.name)
        if target and service.auto_start and not target.auto_start:
            message = f'"{service.name}" starts with `up` and depends on "{target.name}", which does not'
            help_ = f"set autoStart: false on {service.name}, or remove it from {target.name}"
            yield source.problem("FG0123", message, path, help=help_)


def conditions_are_satisfiable(environment: Environment, source: Source) -> Iterator[Problem]:
    services = {s.name: (index, s) for index, s in enumerate(environment.spec.services)}
    for path, _, dependency in _dependencies(environment):
        if dependency.name not in services or dependency.condition is None:
            continue
        index, target = services[dependency.name]
        unsure = source.is_damaged(("spec", "services", index))
        at: Path = (*path, "condition")
        if dependency.condition == "healthy" and target.health_check is None and not unsure:
            message = f'"{target.name}" has no health check, so it never becomes healthy'
            help_ = "give it a healthCheck, such as {type: image} for the image's own, or wait for started"
            yield source.problem("FG0124", message, at, help=help_)
        if dependency.condition == "completed" and target.restart in ("always", "unless-stopped"):
            message = f'"{target.name}" restarts whenever it exits, so it never completes'
            yield source.problem("FG0124", message, at, help=f"set restart: on-failure on {target.name}")
        elif dependency.condition == "completed" and target.job is False:
            message = f'"{target.name}" has job: false, so it never completes'
            help_ = f"set job: true on {target.name}, or wait for started"
            yield source.problem("FG0124", message, at, help=help_)


def dependencies_have_no_cycles(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report dependency cycles. `dependencies_exist` reports self-dependencies."""
    services = environment.spec.services
    needs = {s.name: [d.name for d in s.depends_on if d.name != s.name] for s in services}
    for cycle in find_cycles(needs):
        first, second = cycle[0], cycle[1]
        index = next(i for i, s in enumerate(services) if s.name == first)
        entry = next(i for i, d in enumerate(services[index].depends_on) if d.name == second)
        message = f"services wait for each other: {' -> '.join((*cycle, first))}"
        path: Path = ("spec", "services", index, "dependsOn", entry)
        yield source.problem("FG0122", message, path, help="remove one of these dependencies")


def checked_ports_can_be_reached(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a health check on an unpublished port of a service on the engine's default network.

    Health checks can reach only published ports there.
    """
    for index, service in enumerate(environment.spec.services):
        check = service.health_check
        if check is None or check.port is None or check.type == "exec" or service.network != "none":
            continue
        path: Path = ("spec", "services", index)
        published = {p.container for p in service.ports if p.protocol == "tcp"}
        if check.port not in published and not source.is_damaged((*path, "ports")):
            message = f"the health check uses port {check.port}, which is not published"
            help_ = f"publish container port {check.port} under ports, or set network: environment"
            yield source.problem("FG0124", message, (*path, "healthCheck", "port"), help=help_)


def _dependencies(environment: Environment) -> Iterator[tuple[Path, Service, Dependency]]:
    for index, service in enumerate(environment.spec.services):
        for entry, dependency in enumerate(service.depends_on):
            yield ("spec", "services", index, "dependsOn", entry), service, dependency
