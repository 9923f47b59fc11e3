"""The `core-dns-forward` step."""

from collections.abc import Iterable, Mapping
from typing import Literal, final

from pydantic import Field

from forge.errors import OperationFailed
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import ObjectRef, StepOutput
from forge.spec.fields import AnyZone, Upstream
from forge.stack.coredns import await_coredns, read_corefile, write_corefile
from forge.stack.corefile import forwards, with_forward_zone, without_zone
from forge.stack.inputs import StepInput
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask


@final
class CoreDnsForwardStep(RunnableStep):
    """Configures the cluster's CoreDNS to forward the queries for a DNS zone to other servers."""

    DRIFT = "its zone in the Corefile was changed"

    type: Literal["core-dns-forward"] = Field(description="Forward a DNS zone.")
    zone: AnyZone = Field(description="DNS zone; may be a single label.")
    upstreams: tuple[Upstream, ...] = Field(min_length=1, description="Servers, each as host or host:port.")

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def outputs(self) -> Mapping[str, StepOutput]:
        return {"zone": StepOutput("zone", self.zone)}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        """Update the Corefile and restart CoreDNS, if the zone's block differs.

        Skipped on embedded clusters, which have no CoreDNS. Raises OperationFailed FG0746 without CoreDNS.
        """
        before = read_corefile(task.kube)
        if before is None:
            if task.resource.embedded:
                task.context.progress("the embedded cluster has no DNS of its own: nothing to forward")
                return StepResult()
            raise OperationFailed(
                "FG0746",
                f"{task.name}: the cluster has no CoreDNS",
                why="there is no ConfigMap kube-system/coredns",
                hint="if CoreDNS is still starting, add a `wait` step; other DNS servers are not supported",
                changed=False,
            )
        zone = self.outputs()["zone"]
        is_new = without_zone(before, self.zone) == before
        records = (r for r in task.context.records().values() if r.key.cluster == task.cluster)
        # A zone that the Corefile had before the lab is not recorded as an output, so that removing the step
        # does not delete it.
        outputs = (zone,) if is_new or any(zone in record.outputs for record in records) else ()
        task.context.intend(ApplyIntent(task.identity, outputs=outputs))
        if (after := with_forward_zone(before, self.zone, self.upstreams)) != before:
            write_corefile(after, task.kube, task.context.tools.now())
        await_coredns(task.kube, task.deadline, task.context.progress)
        return StepResult(outputs=outputs)

    def is_edited(self, sources: StepSources) -> bool:
        corefile = read_corefile(sources.lab.kube(sources.resource.cluster))
        return corefile is not None and not forwards(corefile, self.zone, self.upstreams)
