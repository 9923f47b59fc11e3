"""What a lab's file tells of which services use which. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence

from forge.spec.services import Service


class ServiceGraph:
    """The services of a lab, by name, and their `dependsOn`."""

    def __init__(self, services: Sequence[Service]) -> None:
        self.services = {service.name: service for service in services}

    def direct(self, name: str) -> set[str]:
        """Return the services in its `dependsOn`."""
        return {dependency.name for dependency in self.services[name].depends_on} & self.services.keys()

    def with_dependencies(self, names: Iterable[str]) -> set[str]:
        return _closure(names, self.direct)

    def started_after(self, job: str) -> set[str]:
        """Return the services that start only once the job has completed. It cannot have talked to them."""
        waiting = set()
        for name, service in self.services.items():
            for dependency in service.depends_on:
                if (
                    dependency.name == job
                    and service.condition_for(dependency, self.services[job]) == "completed"
                ):
                    waiting.add(name)
        return {name for name in self.services if waiting & self.with_dependencies([name])}

    def used_by(self, job: str) -> set[str]:
        """Return the services that a job depends on, or names in its command or environment."""
        service = self.services[job]
        text = " ".join(map(str, (*(service.entrypoint or ()), *service.arguments, *service.env.values())))
        words = set(re.findall(r"[\w-]+", text))
        named = {name for name, one in self.services.items() if words & {name, *(one.aliases or ())}}
        return (self.direct(job) | named) - self.started_after(job) - {job}

    def reached_through(self, names: Iterable[str]) -> set[str]:
        """Like `with_dependencies`, but an application may also just name its database, as in a URL."""
        return _closure(names, self.used_by)

    def looks_like_a_store(self, name: str) -> bool:
        """Whether others use it, it uses none, and nobody else mounts what it writes. It needs no port."""
        written = {mount.name or mount.source for mount in self.services[name].volumes if not mount.read_only}
        others = self.services.keys() - {name}
        for other in others:
            if any((mount.name or mount.source) in written for mount in self.services[other].volumes):
                return False
        return not self.used_by(name) and any(name in self.used_by(other) for other in others)

    def maybe_set_up_by(self, job: str) -> set[str]:
        """Return the services that may hold a job's work in memory. If it names none, that is any of them."""
        return self.used_by(job) or self.services.keys() - self.started_after(job)


def _closure(names: Iterable[str], next_to: Callable[[str], set[str]]) -> set[str]:
    found: set[str] = set()
    queue = list(names)
    while queue:
        name = queue.pop()
        found.add(name)
        queue += next_to(name) - found
    return found
