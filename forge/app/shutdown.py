"""Stop services in dependency order, for `stop`, `down` and replacements.

A worker that gets SIGTERM returns its job to the queue, so the queue must still be running. Code that ends a
service therefore calls `Shutdown.turn`, which first stops the dependents that the same command ends. Services
that do not depend on each other end in parallel. Only one thread at a time may stop a given service, because
many programs take a second signal as an order to drop their work. The host knows each service's signal and
grace period.
"""

import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress

from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.plan.shutdown import Dependencies, dependents_among
from forge.plan.values import Key
from forge.state.model import State
from forge.threads import parallel_map


class Shutdown:
    """Stops services so that each one stops before the services that it depends on. Thread-safe.

    Args:
        ending: The services that the command may end.
        dependencies: For each of the lab's services, the services that it depends on.
        stop: Stops one service and waits for its end. Raises ForgeError.
    """

    def __init__(
        self, ending: Collection[Key], dependencies: Dependencies, stop: Callable[[Key], object]
    ) -> None:
        self._dependents = dependents_among(ending, dependencies)
        self._stop = stop
        self._locks = {key: threading.Lock() for key in ending}
        self._ended: set[Key] = set()
        self._errors: list[ForgeError] = []

    def stop_all(self) -> None:
        """Stop all the services in *ending*, dependents first. Raises the first ForgeError at the end.

        A service that fails to stop does not keep the others from being stopped.
        """
        self._stop_each(list(self._dependents))
        if self._errors:
            raise self._errors[0]

    @contextmanager
    def turn(self, key: Key) -> Iterator[None]:
        """Stop a service's dependents, and then hold the service's lock during the block.

        For any resource that this command does not end, the block simply runs.
        """
        if key not in self._locks:
            yield
            return
        with self._locks[key]:
            self._stop_each(self._dependents[key])
            self._ended.add(key)
            yield

    def _stop_each(self, keys: Sequence[Key]) -> None:
        parallel_map(self._stop_once, keys, len(keys))

    def _stop_once(self, key: Key) -> None:
        with self._locks[key]:
            if key in self._ended:
                return
            self._stop_each(self._dependents[key])
            self._ended.add(key)
            try:
                self._stop(key)
            except ForgeError as error:
                self._errors.append(error)


def service_dependencies(lab: LocatedLab, state: State, existing: Collection[Key]) -> Dependencies:
    """Return the dependencies that the last `up` recorded for the *existing* services.

    Those of a service without that record, as after a loss of the state, come from forge.yaml if it loads.
    """
    dependencies: dict[Key, Collection[Key]] = {}
    for key, record in state.resources.items():
        if record.depends_on is not None:
            dependencies[key] = record.depends_on
    if any(key.kind == "service" and key not in dependencies for key in existing):
        with suppress(ForgeError):
            for service in lab.load().environment.spec.services:
                declared = [Key("service", needed.name) for needed in service.depends_on]
                dependencies.setdefault(Key("service", service.name), declared)
    return dependencies
