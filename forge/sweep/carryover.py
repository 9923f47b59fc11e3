"""Decide whether an outage may be the after-effect of an earlier round. No I/O.

Suppose that one round pauses `app-1`, and the proxy goes on avoiding it after the restore. The next round
pauses `app-2`, and all requests fail, although a fresh lab would have survived. This needs an earlier fault
on a service that could have taken over, and memory or data that outlives a round. A lone database has no
such partner, so its outage always counts.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field, replace

from forge.fault_run.outcome import Outcome
from forge.fault_run.parts import executable_of
from forge.fault_run.reset import LabSurvey
from forge.spec.services import Service
from forge.sweep.outcomes import Row
from forge.sweep.selection import Experiment
from praxis_frozen import Frozen


class Layout(Frozen):
    """The services of a running lab and their ports, used to guess which services can replace each other.

    Attributes:
        ports: The listening ports of each running service, or None if they cannot be read.
        entrance: The service that receives the sweep's requests, if known. No other service can replace it.
        network_owners: For each sidecar, the service whose network it uses.
        mentioned_names: For an attached Compose project, the host names in each container's settings.
            `services` lacks those settings there.
        commands: Each service's entrypoint and arguments.
    """

    services: Mapping[str, Service]
    ports: Mapping[str, set[int] | None]
    entrance: str = ""
    network_owners: Mapping[str, str] = field(default_factory=dict)
    mentioned_names: Mapping[str, set[str]] = field(default_factory=dict)
    commands: Mapping[str, Sequence[str]] = field(default_factory=dict, repr=False)

    def stand_ins(self, name: str) -> set[str]:
        """Return the services that may be replicas or standbys of the named service, and could replace it."""
        if name == self.entrance or name not in self.ports:
            return set()
        others = self.ports.keys() - {name, self.entrance}
        return {
            other for other in others if self._are_alike(name, other) and not self._are_tiers(name, other)
        }

    def _are_alike(self, first: str, second: str) -> bool:
        """Guess whether two services run the same kind of program, from their ports, images and commands."""
        if self.network_owners.get(first, first) == self.network_owners.get(second, second):
            # Containers that share a network all show the same ports, so those say nothing about them.
            return self._run_the_same(first, second)
        ours, theirs = self.ports[first], self.ports[second]
        if ours is None and theirs is None:
            return True
        if ours is None or theirs is None:
            return self._program(first) == self._program(second)
        if ours & theirs:
            return True
        # A web server and its background worker often share an image. Only the server listens on a port, and
        # neither can replace the other.
        return bool(ours) == bool(theirs) and self._run_the_same(first, second)

    def _run_the_same(self, first: str, second: str) -> bool:
        """Guess whether two services that have no port in common are replicas."""
        if self._program(first) != self._program(second):
            return False
        # Processes share this machine's ports, so each replica needs a port and a command of its own.
        if not self.services[first].image:
            return True
        # One image often holds several programs, such as a proxy and a database.
        is_same_command = self.commands.get(first) == self.commands.get(second)
        return is_same_command or self._have_a_client_in_common(first, second)

    def _have_a_client_in_common(self, first: str, second: str) -> bool:
        return any({first, second} <= self._used_by(name) for name in self.ports)

    def _program(self, name: str) -> str:
        service = self.services[name]
        return service.image or executable_of(service)

    def _are_tiers(self, first: str, second: str) -> bool:
        """Return True if two services look like an application and its database, and not like two replicas.

        That is so if one depends on the other, and no service uses both. A standby also depends on its
        primary, but those two have a client in common.
        """
        is_chain = first in self.with_dependencies([second]) or second in self.with_dependencies([first])
        return is_chain and not self._have_a_client_in_common(first, second)

    def with_dependencies(self, names: Collection[str]) -> set[str]:
        found = set(names)
        for name in names:
            found |= self.with_dependencies(self._direct(name) - found)
        return found

    def _direct(self, name: str) -> set[str]:
        return {dependency.name for dependency in self.services[name].depends_on} & self.services.keys()

    def _used_by(self, client: str) -> set[str]:
        """Return the services that a client depends on, or names in its command or environment."""
        service = self.services[client]
        text = " ".join(map(str, (*(service.entrypoint or ()), *service.arguments, *service.env.values())))
        words = set(re.findall(r"[\w-]+", text)) | self.mentioned_names.get(client, set())
        named = {name for name, one in self.services.items() if words & {name, *(one.aliases or ())}}
        return (self._direct(client) | named) - {client}


def round_to_wait_out(experiment: Experiment, earlier: Sequence[Row], layout: Layout) -> Experiment | None:
    """Return the latest earlier fault whose effect on a proxy must wear off before this experiment, or None.

    After a fault on one replica, a proxy may keep avoiding that replica, so a fault on another would cause an
    outage. For a service that has a possible replica, a fault on any other target counts, except on the
    service that receives the sweep's requests. For a workload or cluster, only a fault on the same program
    counts.

    The earlier fault's outcome does not matter, because a proxy also avoids a server on which requests have
    timed out. Declared dependencies do not matter either, because a replica fails with any service it uses.
    """
    name = experiment.target.removeprefix("service/")
    for one in reversed(earlier):
        if not experiment.target.startswith("service/"):
            is_related = _is_same_program(one.experiment, experiment)
        else:
            hit = one.experiment.target.removeprefix("service/")
            is_related = hit not in (name, layout.entrance) and bool(layout.stand_ins(name))
        if one.requests and is_related:
            return one.experiment
    return None


def may_have_a_replica(experiment: Experiment, possible: Sequence[Experiment], layout: Layout) -> bool:
    """Whether another service, pod or cluster might take over from an experiment's target."""
    if experiment.target.startswith("service/"):
        return bool(layout.stand_ins(experiment.target.removeprefix("service/")))
    return any(_is_same_program(other, experiment) for other in (experiment, *possible))


def remembered_round(
    experiment: Experiment, earlier: Sequence[Row], survey: LabSurvey, layout: Layout
) -> Experiment | None:
    """Return the latest earlier fault that could be the real cause of an outage in this round, or None.

    For example, a proxy may still avoid the replica that the earlier fault hit. The result is None if no data
    outlives a round, or if this target has already caused an outage.
    """
    if not survey.carried_data:
        return None
    # An earlier fault on the same target has already caused an outage, so the target is known to be a single
    # point of failure.
    if any(one.outcome is Outcome.DOWN and one.experiment.label == experiment.label for one in earlier):
        return None
    for one in reversed(earlier):
        if one.requests and _may_have_caused(one, experiment, layout):
            return one.experiment
    return None


def with_carryover_judged(row: Row, remembered: Experiment | None, *, can_reset: bool = True) -> Row:
    """Change an unexpected outage to `not-judged` if the earlier fault *remembered* may have caused it."""
    is_outage = row.outcome is Outcome.DOWN or (row.outcome is Outcome.BROKEN and row.failed > 0)
    if remembered is None or not is_outage or row.experiment.is_outage_expected:
        return row
    other_ways = f"pass --restart, or sweep only {row.experiment} on a newly started lab"
    if not can_reset:
        other_ways = f"or restart the services yourself and sweep only {row.experiment}"
    return replace(row, outcome=Outcome.NOT_JUDGED).with_notes(
        f"requests failed, but the lab may still remember {remembered}; raise --recovery above its "
        f"cooldown, {other_ways}"
    )


def _may_have_caused(earlier: Row, experiment: Experiment, layout: Layout) -> bool:
    may_have_failed_over = earlier.outcome is not Outcome.DOWN
    if not experiment.target.startswith("service/"):
        return may_have_failed_over and _is_same_program(earlier.experiment, experiment)
    name = experiment.target.removeprefix("service/")
    hit = earlier.experiment.target.removeprefix("service/")
    stand_ins = layout.stand_ins(name)
    if hit in stand_ins:
        return may_have_failed_over
    # A fault on a replica's database makes that replica fail too, so a proxy may have begun to avoid it.
    return hit != name and hit in layout.with_dependencies(stand_ins)


def _is_same_program(earlier: Experiment, experiment: Experiment) -> bool:
    """Return True if the earlier fault may have hit another pod or cluster that runs the same program."""
    is_another = bool(experiment.pod) or earlier.target != experiment.target
    return is_another and earlier.program == experiment.program
