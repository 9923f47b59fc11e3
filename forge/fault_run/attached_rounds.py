"""Run a fault sweep on the user's own Compose project or kind cluster, without starting or resetting it."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial

from forge.api.runner import OnEvent
from forge.app.attach.checks import reject_running_jobs, require_working
from forge.app.attach.lookup import commands, mentioned_names
from forge.app.attach.restart import restart_containers
from forge.fault_run.callers import Part
from forge.fault_run.reset import LabFacts, LabSurvey, ResetMethod
from forge.fault_run.rounds import Rounds
from forge.fault_run.survey import data_in_memory
from forge.plan.values import Phase, Plan
from forge.spec.compose.project import lab_name


class AttachedRounds(Rounds):
    """Runs a sweep on the user's own Compose project or kind cluster, without starting or resetting it."""

    @property
    def survey(self) -> LabSurvey:
        attachment = self.located.required_attachment()
        carried_data = (f"{attachment}, which is not restarted",)
        return LabSurvey(ResetMethod.NONE, f"{attachment} is yours", carried_data, self._may_restart)

    def begin(self, on_plan: Callable[[Plan], None], on_event: OnEvent) -> None:  # noqa: ARG002 - nothing is planned
        """Check that the attached project or cluster works, and note its running services and its jobs.

        Raises Unhealthy FG0973 if it does not work. Nothing is started.
        """
        require_working(self.located, self._runner.note, allows_periodic=True)
        attachment = self.located.required_attachment()
        services = self.lab.spec().services
        self.facts = LabFacts(
            services,
            running=self.services_in(Phase.RUNNING),
            jobs={service.name for service in services if service.job},
            network_owners=attachment.network_owners,
            mentioned_names=mentioned_names(attachment),
            commands=commands(attachment),
        )
        for service in services:
            if path := data_in_memory(service, (), self.facts.commands.get(service.name, ())):
                self.facts.tmpfs[service.name] = path
        self._timeline.find_crashes(report=False)

    def await_first_jobs(self, timeout_s: float) -> None:
        reject_running_jobs(self.located.required_attachment(), self.await_jobs(timeout_s))

    def replica_names(self) -> dict[str, str]:
        containers = self.located.required_attachment().containers
        counts = Counter(one.service for one in containers)
        return {one.name: lab_name(one.service) for one in containers if counts[one.service] > 1}

    def parts(self) -> list[Part]:
        checked = {one.name for one in self.located.required_attachment().containers if one.has_health_check}
        return [
            replace(part, runs_checks=True, has_health_check=True) if part.name in checked else part
            for part in super().parts()
        ]

    def _restart_services(self, names: Sequence[str]) -> Collection[str]:
        self.lab.note(f"the {self.command} restarts {', '.join(names)}")
        self._timeline.forget_runs()
        moved = self._runner.change(partial(restart_containers, self.located, names))
        self._timeline.find_crashes(report=False)
        return moved

    @property
    def has_made_lab(self) -> bool:
        return False

    def presumed_jobs(self) -> Sequence[str]:
        return self.located.required_attachment().presumed_jobs

    def unstarted(self) -> list[str]:
        return []

    def repair_command(self) -> str:
        attachment = self.located.required_attachment()
        if not attachment.containers and not attachment.is_cluster:
            return f"`{attachment.runtime} compose up -d --wait`"
        ended = self._running - self.facts.jobs - self.services_in(Phase.RUNNING)
        return self.system.restart_command(ended or self.servers)
