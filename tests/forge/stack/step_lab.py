"""Apply stacks step by step to real or fake clusters."""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from forge.errors import OperationFailed
from forge.host.clusters.job_history import StoredJobHistory
from forge.host.files import LabFiles
from forge.host.tools.adapter import LabTools
from forge.plan.data_safety.deletion_policy import DOWN, DeletionPolicy
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, PlanContext
from forge.plan.interfaces.tools import Tools
from forge.plan.resources import Driver, SecretResource
from forge.plan.values import Allocation, Change, Desired, Key, Observed, Owner, Phase, Verb
from forge.spec.model import Environment
from forge.stack import step_kind as kind
from forge.stack.order.flatten import flatten
from tests.forge.kit.embedded_cluster import EmbeddedCluster
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.forge.kit.fake_material import FakeMaterial, Shelf
from tests.forge.spec.reading import load_text

OWNER = Owner("lab", "0123456789abcdef")

HEAD = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: embedded, clusterPrefix: pre}
  network: {crossCluster: true}
  secrets: [{name: token, bytes: 16, encoding: hex}]
  clusters:
    - name: east
      stacks: [base]
      properties: {zones: [a, b], region: us-east, word: x, image: "server:1", none: []}
  stacks:
    base:
      steps:
"""


class StubClusters:
    """The part of `Clusters` that steps use."""

    def __init__(self, accesses: Mapping[str, ClusterAccess]) -> None:
        self._accesses = accesses

    def access(self, name: str) -> ClusterAccess:
        if name not in self._accesses:
            raise OperationFailed("FG0401", f"cluster {name} does not stand")
        return self._accesses[name]

    def driver(self, name: str) -> Driver:
        return Driver.EMBEDDED


@dataclass
class StepLab:
    """A harness for stack steps.

    folder: contains lab/ (with forge.yaml) and state/. given: existing captures. made: step results by key.
    said: progress messages, in order.
    """

    folder: Path
    kube: Callable[[str], Kube]
    accesses: Mapping[str, ClusterAccess] = field(default_factory=dict)
    pools: Mapping[str, tuple[str, ...]] = field(default_factory=lambda: {"east": ("10.0.0.10-10.0.0.20",)})
    runtime: str = "embedded"
    tools: Tools = field(init=False)
    given: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    shelf: Shelf = field(default_factory=Shelf)
    made: dict[Key, ApplyResult] = field(default_factory=dict)
    said: list[str] = field(default_factory=list)
    cancel: threading.Event = field(default_factory=threading.Event)

    def __post_init__(self) -> None:
        (self.folder / "lab").mkdir(exist_ok=True)
        self.files = LabFiles(self.folder / "lab", self.state_dir)
        self.tools = LabTools(self.folder / "lab", self.state_dir, self.folder / "cache")
        self.material = FakeMaterial(self.shelf)
        self.material.make_secret(SecretResource("token", 16, "hex", "x"), "f")
        self.clusters: Any = StubClusters(self.accesses)
        self.images: Any = None
        self.balancers: Any = None

    @property
    def state_dir(self) -> Path:
        return self.folder / "state"

    def write(self, path: str, text: str | bytes) -> None:
        """A file beside forge.yaml."""
        target = self.folder / "lab" / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(text.encode() if isinstance(text, str) else text)

    def spec(self, *steps: str) -> Environment:
        """The environment whose only stack has these steps, each in YAML's flow form."""
        return load_text(HEAD + "".join(f"        - {step}\n" for step in steps), environ={}).environment

    def facts(self) -> RuntimeFacts:
        captures = {cluster: dict(values) for cluster, values in self.given.items()}
        for key, made in self.made.items():
            captures.setdefault(str(key.cluster), {}).update(made.captures)
        fingerprints, previous, secrets = self.material.fingerprints()
        return RuntimeFacts(captures, self.pools, fingerprints, previous, {"web": "10.0.0.9"}, secrets)

    def context(self) -> PlanContext:
        allocation = Allocation(pools=self.pools)
        folder = str(self.folder / "lab")
        return PlanContext(folder, str(self.state_dir), self.runtime, allocation, self.facts(), self.files)

    def run(self, *steps: str) -> tuple[ApplyResult, ...]:
        """Apply the steps in order and return their results. Objects from earlier runs stay tracked."""
        return self.run_spec(self.spec(*steps))

    def run_spec(self, spec: Environment, skip: tuple[str, ...] = ()) -> tuple[ApplyResult, ...]:
        """skip: types of steps that are left out."""
        keys = [key for key, step in flatten(spec, self.files) if step.step.type not in skip]
        return tuple(self.apply(spec, key) for key in keys)

    def settled(self, spec: Environment, key: Key) -> Desired:
        return kind.resolve(spec, self.context(), Desired(key, "", "", dict(flatten(spec, self.files))[key]))

    def apply(self, spec: Environment, key: Key) -> ApplyResult:
        before = self.made.get(key)
        verb = Verb.CREATE if before is None else Verb.UPDATE
        site = replace(self.site(), known=frozenset(r for m in self.made.values() for r in m.releases))
        if before is not None:
            site = replace(site, previous=before.objects, installed=before.releases)
        made = kind.apply(Change(verb, key), self.settled(spec, key), None, site)
        self.made[key] = made
        return made

    def remove(self, key: Key) -> None:
        made = self.made.pop(key)
        site = replace(self.site(), previous=made.objects, installed=made.releases)
        kind.remove(Observed(key, OWNER, None, Phase.PRESENT), site)

    def job_history(self, cluster):
        return StoredJobHistory(self.state_dir, cluster)

    def site(self) -> ApplyContext:
        return ApplyContext(
            FakeHost(Machine()),
            OWNER,
            self.said.append,
            self.cancel,
            self,
            self.facts,
            deletions=DeletionPolicy(DOWN),
            secrets=lambda: [self.material.read_secret("token").decode()],
        )


def reach(cluster: EmbeddedCluster) -> ClusterAccess:
    """Return connection details as the embedded cluster driver reports them."""
    ca = (cluster.folder / "pki" / "ca.crt").read_bytes()
    return ClusterAccess(cluster.kubeconfig, "", cluster.url, cluster.url, ca)
