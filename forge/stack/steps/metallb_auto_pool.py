"""The `metallb-auto-pool` step."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Literal, final

from pydantic import Field

from forge.errors import OperationFailed
from forge.plan.clusters import metallb
from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef
from forge.retry import retry
from forge.spec.fields import StepLabel
from forge.stack.apply import ApplyStep, apply_documents, document
from forge.stack.inputs import StepInput
from forge.stack.manifests import ManifestDocument
from forge.stack.step import StepSources
from forge.stack.task import StepResult, StepTask
from forge.stack.template import Scope

_UNKNOWN_KIND = "FG0733"
_CRD_RETRIES = 10
"""How many times to retry applying the address pool while MetalLB's CRDs are not yet served.

The retries add up to about a minute.
"""


@final
class MetallbAutoPoolStep(ApplyStep):
    """Creates MetalLB's address pool from the cluster's share of the lab network."""

    type: Literal["metallb-auto-pool"] = Field(description="Create MetalLB's address pool.")
    name: StepLabel = Field(description="Name of the pool.")

    def inputs(self) -> Iterable[StepInput]:
        yield _Pool("pool")

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        yield ObjectRef(metallb.VERSION, "IPAddressPool", metallb.NAMESPACE, self.name)
        yield ObjectRef(metallb.VERSION, "L2Advertisement", metallb.NAMESPACE, f"{self.name}-l2")

    def documents(self, sources: StepSources) -> tuple[ManifestDocument, ...]:
        if not (addresses := _addresses(sources.scope)):
            raise OperationFailed(
                "FG0752",
                f"{sources.name}: the cluster has no load-balancer addresses",
                why="Forge allocates no pool for an existing cluster, or when loadBalancer is `none`",
                hint="define the IPAddressPool in a manifest instead",
                changed=False,
            )
        pool, advertisement = self.objects(sources)
        return (
            document(pool, sources, spec={"addresses": addresses}),
            document(advertisement, sources, spec={"ipAddressPools": [self.name]}),
        )

    def run(self, task: StepTask) -> StepResult:
        documents = self.documents(task.sources)
        if not task.resource.embedded:
            return _apply_when_crds_exist(task, documents)
        apply_documents(task, [ManifestDocument(one, "MetalLB's CRDs") for one in metallb.definitions()])
        return apply_documents(task, documents)


class _Pool(StepInput):
    IS_PATH = False

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield self.name, ",".join(_addresses(scope)) or "None"


def _addresses(scope: Scope) -> list[str]:
    """Return the ranges of the cluster's load-balancer pool, each as `first-last`."""
    network = scope.get("network")
    if not isinstance(network, Mapping) or network.get("pool") is None:
        return []
    return [network["pool"], *network["morePools"]]


def _apply_when_crds_exist(task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
    """Apply the documents, retrying while MetalLB's CRDs are not yet served."""
    return retry(
        lambda: apply_documents(task, documents),
        retries=_CRD_RETRIES,
        cancel=task.deadline,
        is_retriable=lambda error: error.code == _UNKNOWN_KIND,
        on_retry=lambda *_: task.context.progress("waiting for MetalLB's CRDs"),
    )
