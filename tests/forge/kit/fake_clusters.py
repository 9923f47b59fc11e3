"""In-memory cluster, image and load balancer adapters with fault injection.

A Fleet holds the state and outlives the adapters, as a container engine outlives a command:

    fleet.fail["create_cluster east"] = [error, error]   the next two such calls raise these
    fleet.before, fleet.halfway, fleet.after             hooks, called with `create_cluster east`

A hook may raise a ForgeError (the call fails cleanly) or fake_host.Killed (a crash that leaves partial
state). Calls are named create_cluster, start_cluster, stop_cluster, remove_cluster or install_balancer plus
the cluster's name in forge.yaml, and build_image or load_image plus an image reference.
"""

import itertools
import threading
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path

from forge.errors import ForgeError, Interrupted, NotOurs, OperationFailed
from forge.plan.details import reported
from forge.plan.facts import ClusterAddresses
from forge.plan.interfaces.clusters import ClusterAccess, NodeAccess
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import ObjectRef
from forge.plan.resources import BalancerResource, ClusterResource, Driver, ImageResource, RoutesResource
from forge.plan.values import Key, Observed, Owner, Phase, Recorded


@dataclass(slots=True)
class FakeCluster:
    """The state of one cluster.

    whole: creation finished. answers: its API responds. images: node images by reference. mapped: image
    substitutes.
    """

    resource: ClusterResource
    id: str
    owner: Owner | None
    fingerprint: str
    whole: bool = False
    running: bool = True
    answers: bool = True
    images: dict[str, str] = field(default_factory=dict)
    mapped: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    routes: RoutesResource | None = None


@dataclass
class Fleet:
    """State shared by the fake cluster adapters.

    clusters: by full name. contexts: the cluster id of each context in the user's kubeconfig. local: the
    engine's images by reference. paths: the impairments in force. slow: seconds per creation. calls: mutating
    calls, in order.
    """

    clusters: dict[str, FakeCluster] = field(default_factory=dict)
    contexts: dict[str, str] = field(default_factory=dict)
    local: dict[str, str] = field(default_factory=lambda: {"app:1": "sha256:app-1"})
    pools: dict[str, str] = field(default_factory=dict)
    paths: Mapping = field(default_factory=dict)
    slow: float = 0.0
    fail: dict[str, list[ForgeError]] = field(default_factory=dict)
    before: Callable[[str], None] = lambda _: None
    halfway: Callable[[str], None] = lambda _: None
    after: Callable[[str], None] = lambda _: None
    calls: list[str] = field(default_factory=list)
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    lock: threading.RLock = field(default_factory=threading.RLock)

    def inventory(self) -> set[str]:
        """List all resources by name, to compare before `up` with after `down`."""
        return {f"cluster {name}" for name in self.clusters}

    def began(self, call: str) -> None:
        """Start a mutating call, raising any error injected for it."""
        self.before(call)
        with self.lock:
            self.calls.append(call)
            errors = self.fail.get(call)
            error = errors.pop(0) if errors else None
        if error is not None:
            raise error


class FakeClusters:
    """A Clusters adapter backed by a Fleet. Kubeconfigs go in state_dir."""

    def __init__(self, fleet: Fleet, state_dir: Path) -> None:
        self.fleet = fleet
        self._state_dir = state_dir

    def observe(
        self, owner: Owner, wanted: Mapping[Key, ClusterResource], recorded: Mapping[Key, Recorded]
    ) -> Mapping[Key, Observed]:
        names = {key: record.name for key, record in recorded.items() if key.kind == "cluster"}
        names |= {key: resource.full_name for key, resource in wanted.items()}
        with self.fleet.lock:
            return {
                key: _observed(key, self.fleet.clusters[name])
                for key, name in names.items()
                if name in self.fleet.clusters
            }

    def create(
        self,
        key: Key,
        wanted: ClusterResource,
        owner: Owner,
        fingerprint: str,
        progress: Progress,
        cancel: Cancel,
        on_nodes_up=None,
    ) -> str:
        fleet, call = self.fleet, f"create_cluster {wanted.name}"
        fleet.began(call)
        with fleet.lock:
            identity = self._free(key, wanted, owner)
            made = FakeCluster(wanted, identity, owner, fingerprint, mapped=dict(wanted.images))
            fleet.clusters[wanted.full_name] = made
        try:
            progress("preparing nodes")
            fleet.halfway(call)
            if cancel.wait(fleet.slow) if fleet.slow else cancel.is_set():
                raise Interrupted("FG0704", f"making {key} was stopped", signal_number=2)
        except ForgeError:
            with fleet.lock:
                del fleet.clusters[wanted.full_name]
            raise
        made.whole = True
        self._write_access(wanted)
        fleet.after(call)
        return identity

    def _free(self, key: Key, wanted: ClusterResource, owner: Owner) -> str:
        """Check that nothing conflicts with the new cluster and return its id."""
        found = self.fleet.clusters.get(wanted.full_name)
        if found is not None and found.owner != owner:
            raise NotOurs("FG0701", f"cannot make {key}", why="the name is taken", changed=False)
        if wanted.driver is not Driver.EXISTING:
            return f"uid-{next(self.fleet.numbers)}"
        if wanted.context not in self.fleet.contexts:
            raise OperationFailed("FG0708", f"there is no context {wanted.context!r}", changed=False)
        return self.fleet.contexts[wanted.context]

    def start(self, observed: Observed, wanted: ClusterResource, progress: Progress, cancel: Cancel) -> None:
        call = f"start_cluster {wanted.name}"
        self.fleet.began(call)
        with self.fleet.lock:
            found = self.fleet.clusters.get(wanted.full_name)
            if found is None:
                raise OperationFailed("FG0706", f"{observed.key} is gone")
            found.running = found.answers = True
        self.fleet.after(call)

    def stop(self, key: Key, full_name: str) -> None:
        call = f"stop_cluster {key.name}"
        self.fleet.began(call)
        with self.fleet.lock:
            for name, found in self.fleet.clusters.items():
                if name == full_name or (not full_name and found.resource.name == key.name):
                    found.running = False
        self.fleet.after(call)

    def remove(self, observed: Observed, full_name: str, cancel: Cancel) -> None:
        call = f"remove_cluster {observed.key.name}"
        self.fleet.began(call)
        with self.fleet.lock:
            name = full_name or self._full_name(observed)
            found = self.fleet.clusters.get(name)
            if found is not None and found.owner != observed.owner:
                raise NotOurs("FG0701", f"cannot remove {observed.key}", why="it is not ours", changed=False)
            self.fleet.clusters.pop(name, None)
            self._kubeconfig(observed.key.name).unlink(missing_ok=True)
        self.fleet.after(call)

    def _full_name(self, observed: Observed) -> str:
        """Return the cluster's full name from the state records."""
        mine = (
            name
            for name, c in self.fleet.clusters.items()
            if c.resource.name == observed.key.name and c.owner == observed.owner
        )
        return next(mine, "")

    def access(self, name: str) -> ClusterAccess:
        with self.fleet.lock:
            found = next((c for c in self.fleet.clusters.values() if c.resource.name == name), None)
        if found is None or not found.whole or not found.running:
            raise OperationFailed("FG0706", f"cluster {name!r} does not stand", changed=False)
        server = f"https://{found.resource.full_name}.test:6443"
        return ClusterAccess(self._kubeconfig(name), found.resource.full_name, server, server, b"")

    def driver(self, name: str) -> Driver:
        drivers = (c.resource.driver for c in self.fleet.clusters.values() if c.resource.name == name)
        return next(drivers, Driver.KIND)

    def nodes(self, name: str) -> tuple[NodeAccess, ...]:
        """Like an engine's `exec`, these pass on stdin and no variable."""
        return tuple(NodeAccess(node, node != "main", ("env", "-i")) for node in ("main", "w1", "w2"))

    def node_logs(self, name: str, tail: int) -> dict[str, str]:
        return {"main/serial.log": "booted", "main/kubelet.log": "started"}

    def pause_pods(self, name: str, pods: Mapping[str, str]) -> None:
        self.fleet.began(f"pause_pods {name}")

    def kill_pods(self, name: str, pods: Mapping[str, str]) -> None:
        self.fleet.began(f"kill_pods {name}")

    def why_no_nodes(self, name: str) -> str:
        return "its node one was not made by kind" if self.driver(name) is Driver.EXISTING else ""

    def suspend_pods(self, name: str, pods: Mapping[str, str], *, suspended: bool) -> bool:
        self.fleet.began(f"{'suspend' if suspended else 'resume'}_pods {name}")
        return True

    def set_partitioned(self, name: str, *, partitioned: bool) -> None:
        self.fleet.began(f"{'partition' if partitioned else 'heal'} {name}")

    def partition_has_met_traffic(self, name: str, since: float) -> bool:
        return False

    def _named(self, name: str) -> FakeCluster | None:
        with self.fleet.lock:
            return next((c for c in self.fleet.clusters.values() if c.resource.name == name), None)

    def set_routes(self, name: str, wanted: RoutesResource | None) -> None:
        self.fleet.began(f"set_routes {name}")
        self._named(name).routes = wanted

    def route_drift(self, wanted: RoutesResource) -> str:
        return "" if self._named(wanted.own.name).routes == wanted else "its routes differ"

    def addresses(self, name: str) -> ClusterAddresses | None:
        if (found := self._named(name)) is None or not found.running:
            return None
        address = str(IPv4Address(zlib.crc32(found.id.encode())))
        return ClusterAddresses(self.access(name).network_server, address, (address,), "")

    def update_context(self, wanted: ClusterResource) -> None:
        """These clusters keep their contexts. tests/forge/labs/clusters/test_kubeconfigs.py has real ones."""

    def update_images(self, wanted: ClusterResource) -> None:
        with self.fleet.lock:
            found = self.fleet.clusters.get(wanted.full_name)
            if found is not None and wanted.driver is Driver.EMBEDDED:
                found.mapped = dict(wanted.images)

    def _kubeconfig(self, name: str) -> Path:
        return self._state_dir / "clusters" / name / "kubeconfig"

    def _write_access(self, wanted: ClusterResource) -> None:
        file = self._kubeconfig(wanted.name)
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file.touch(mode=0o600)
        name, server = wanted.full_name, f"https://{wanted.full_name}.test:6443"
        file.write_text(
            f"current-context: {name}\ncontexts: [{{name: {name}, context: {{cluster: {name}, user: {name}}}}}]\n"
            f"clusters: [{{name: {name}, cluster: {{server: {server}}}}}]\n"
            f"users: [{{name: {name}, user: {{token: {name}}}}}]\n"
        )


def _observed(key: Key, found: FakeCluster) -> Observed:
    if not found.whole:
        phase, detail = Phase.BROKEN, "its last apply did not finish"
    elif not (found.running and found.answers):
        phase, detail = Phase.STOPPED, "" if not found.running else "its API does not answer"
    else:
        phase, detail = Phase.RUNNING, ""
    kept = found.resource.driver is Driver.EXISTING
    identity = found.id if found.whole else ""  # the drivers record it once the cluster is complete
    return Observed(
        key, found.owner, found.fingerprint, phase, id=identity, detail=reported(detail), kept=kept
    )


class FakeImages:
    """An Images adapter backed by a Fleet. `build` creates any image; `load` uses the engine's images."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet

    def changed_inputs(self, wanted):
        return ()

    def has_new_parent(self, wanted: ImageResource) -> bool:
        return False

    def note_parents(self, wanted: ImageResource) -> None:
        """Its images have no parents."""

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:
        call = f"build_image {wanted.reference}"
        self.fleet.began(call)
        progress("step 1 of 1")
        self.fleet.halfway(call)
        with self.fleet.lock:
            self.fleet.local[wanted.reference] = f"sha256:built-{next(self.fleet.numbers)}"
        self.fleet.after(call)
        return self.fleet.local[wanted.reference]

    def on_nodes(self, cluster: ClusterResource, references: Collection[str]) -> Mapping[str, str]:
        with self.fleet.lock:
            found = self.fleet.clusters.get(cluster.full_name)
            held = {} if found is None else found.images
            return {r: i for r, i in held.items() if r in references and self.fleet.local.get(r, i) == i}

    def load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],
        progress: Progress,
        cancel: Cancel,
        via=None,
    ) -> str:
        call = f"load_image {reference}"
        self.fleet.began(call)
        with self.fleet.lock:
            identity = self.fleet.local.get(reference)
            if identity is None:
                raise OperationFailed("FG0712", f"image {reference!r} is not here", changed=False)
            for cluster in clusters:
                self.fleet.clusters[cluster.full_name].images[reference] = identity
        self.fleet.after(call)
        return identity

    def push(self, reference, destination, progress, cancel):
        call = f"push_image {destination}"
        self.fleet.began(call)
        self.fleet.after(call)
        return self.fleet.local[reference]

    def set_mirrors(self, cluster, hosts, progress):
        call = f"set_mirrors {cluster.name} {','.join(hosts)}"
        self.fleet.began(call)
        self.fleet.after(call)


class FakeLinks:
    """A Links adapter backed by a Fleet."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet

    def prepare(self, paths):
        """It needs nothing."""

    def prepare_host(self, wanted, service, *, is_cut):
        return []

    def should_hold_at_target(self, wanted, target):
        return False

    def apply(self, wanted, verify):
        self.fleet.began("apply_links")
        self.fleet.paths = dict(wanted.paths)

    def has_met_traffic(self, wanted, paths, since):
        return False

    def drift(self, wanted):
        return {
            frozenset(p): "it was lost" for p, how in wanted.paths.items() if self.fleet.paths.get(p) != how
        }


class FakeBalancers:
    """A Balancers adapter backed by a Fleet. It makes no Kubernetes calls."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet

    def install(
        self, wanted: BalancerResource, owner: Owner, kube: Kube, progress: Progress, cancel: Cancel
    ) -> tuple[ObjectRef, ...]:
        call = f"install_balancer {wanted.cluster}"
        self.fleet.began(call)
        with self.fleet.lock:
            self.fleet.pools[wanted.cluster] = wanted.pool
        self.fleet.after(call)
        place = ("metallb.io/v1beta1", "IPAddressPool", "metallb-system", "forge-pool")
        return (ObjectRef(*place, uid=f"pool-{wanted.cluster}", generation=1),)
