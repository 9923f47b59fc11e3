"""In-memory cluster, image and PKI adapters."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

from forge.app.lab import LocatedLab
from forge.app.up import RunOptions
from forge.errors import OperationFailed
from forge.host.clusters.job_history import StoredJobHistory
from forge.host.files import LabFiles
from forge.host.forwards.processes import ForwardProcesses
from forge.host.metallb.install import MetalLB
from forge.host.tools.adapter import LabTools
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.clusters import Balancers, Clusters, Images
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.key_material import KeyMaterial
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.tools import Tools
from forge.plan.values import Owner
from tests.forge.kit.fake_clusters import FakeClusters, FakeImages, FakeLinks, Fleet
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.kit.fake_lab import FakeLab
from tests.forge.kit.fake_material import FakeMaterial, Shelf


class FakeAdapters:
    """Fake adapters with a separate in-memory API for each cluster."""

    def __init__(
        self, lab: LocatedLab, fleet: Fleet, apis: dict[str, FakeCluster], shelf: Shelf | None = None
    ) -> None:
        self._lab, self._fleet, self._apis = lab, fleet, apis
        self._shelf = shelf or Shelf()

    @property
    def clusters(self) -> Clusters:
        return FakeClusters(self._fleet, self._lab.state_dir)

    @property
    def images(self) -> Images:
        return FakeImages(self._fleet)

    @property
    def balancers(self) -> Balancers:
        return MetalLB(proxy_sync_s=0.0)

    @property
    def files(self) -> Files:
        return LabFiles(self._lab.root, self._lab.state_dir)

    @property
    def material(self) -> KeyMaterial:
        return FakeMaterial(self._shelf)

    @property
    def tools(self) -> Tools:
        return LabTools(self._lab.root, self._lab.state_dir)

    @property
    def forwards(self):
        return ForwardProcesses(self._lab.state_dir)

    @property
    def links(self):
        return FakeLinks(self._fleet)

    def open_context(self, context: str):
        identity = self._fleet.contexts.get(context, "")
        return nullcontext(FakeKube(self._apis.get(identity) or FakeCluster(uid=identity), context))

    def job_history(self, cluster: str):
        return StoredJobHistory(self._lab.state_dir, cluster)

    def kube(self, cluster: str) -> Kube:
        identity = next((c.id for c in self._fleet.clusters.values() if c.resource.name == cluster), None)
        if identity is None:
            raise OperationFailed("FG0706", f"cannot access cluster {cluster!r}")
        return FakeKube(self._apis.setdefault(identity, FakeCluster(uid=identity)), cluster)


class FakeClusterLab(FakeLab):
    """A lab with fake clusters. apis: each cluster's API by id. shelf: stored certificates and secrets."""

    def __init__(self, folder: Path, machine: Machine) -> None:
        super().__init__(folder, machine)
        self.fleet = Fleet()
        self.apis: dict[str, FakeCluster] = {}
        self.shelf = Shelf()

    def adapters(self, lab: LocatedLab, runtime: str, owner: Owner) -> resource_kind.LabAdapters:
        return FakeAdapters(lab, self.fleet, self.apis, self.shelf)

    @property
    def request(self) -> RunOptions:
        return replace(super().request, open_adapters=self.adapters)

    def inventory(self) -> set[str]:
        return self.machine.inventory() | self.fleet.inventory()
