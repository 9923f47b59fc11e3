"""An in-memory two-pod Deployment with simulated controllers and kubelets."""

import threading
from dataclasses import dataclass, field
from pathlib import Path

from forge.app.faults.kind import RestoreContext
from forge.app.faults.kinds import KINDS
from forge.plan.facts import RuntimeFacts
from forge.plan.faults.records import Fault, FaultMode
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Owner
from tests.forge.kit import fake_clusters
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube

SIM = ("apps/v1", "Deployment", "shop", "sim")
NAME = "east/shop/deployment/sim"


@dataclass
class Place:
    """A two-replica Deployment and its pods. frozen: pods and status ignore changes to replicas."""

    cluster: FakeCluster = field(default_factory=FakeCluster)
    said: list[str] = field(default_factory=list)
    cancel: threading.Event = field(default_factory=threading.Event)
    frozen: bool = False
    driver: Driver = Driver.KIND
    fleet: fake_clusters.Fleet = field(default_factory=fake_clusters.Fleet)

    def __post_init__(self) -> None:
        self.cluster.put({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
        selector = {"matchLabels": {"app": "sim"}}
        self.cluster.put(
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": "sim", "namespace": "shop"},
                "spec": {"replicas": 2, "selector": selector},
            }
        )
        self.follow("")
        self.cluster.after = self.follow

    def follow(self, _: str) -> None:
        """Simulate the controllers and kubelets."""
        thing = self.cluster.objects.get(SIM)
        if self.frozen or thing is None:
            return
        count = thing["spec"]["replicas"]
        for number in range(2):
            pod = ("v1", "Pod", "shop", f"sim-{number}")
            if number >= count:
                self.cluster.drop(pod)
            elif pod not in self.cluster.objects:
                self.cluster.put(
                    {
                        "apiVersion": "v1",
                        "kind": "Pod",
                        "metadata": {"name": pod[3], "namespace": "shop", "labels": {"app": "sim"}},
                    }
                )
        ready = {"type": "Available", "status": "True"}
        status = {
            "observedGeneration": thing["metadata"]["generation"],
            "replicas": count,
            "updatedReplicas": count,
            "availableReplicas": count,
            "conditions": [ready],
        }
        if thing.get("status") != status:
            self.cluster.objects[SIM]["status"] = status

    @property
    def thing(self) -> Object:
        return self.cluster.objects[SIM]

    def fault(self, how: FaultMode = FaultMode.STOP) -> Fault:
        meta = self.thing["metadata"]
        return Fault(NAME, how, 1.0, self.thing["spec"]["replicas"], meta["uid"], meta["generation"])

    def inject(self, fault: Fault) -> None:
        KINDS[fault.mode].halt_workload(fault, self.site)

    def restore(self, fault: Fault, *, faults_remain: bool = False) -> int | None:
        context = RestoreContext(None, None, self.site, faults_remain)
        return KINDS[fault.mode].restore_workload(fault, context)

    @property
    def clusters(self) -> fake_clusters.FakeClusters:
        resource = ClusterResource("east", "lab-east", self.driver)
        self.fleet.clusters["lab-east"] = fake_clusters.FakeCluster(resource, "1", None, "")
        return fake_clusters.FakeClusters(self.fleet, Path())

    def kube(self, _: str) -> Kube:
        return FakeKube(self.cluster, "east")

    @property
    def site(self) -> ApplyContext:
        return ApplyContext(
            FakeHost(Machine()), Owner("lab", "1"), self.said.append, self.cancel, self, RuntimeFacts
        )  # type: ignore[arg-type]  # the port that this kind uses

    def pods(self) -> list[str]:
        return sorted(name for _, kind, _, name in self.cluster.objects if kind == "Pod")
