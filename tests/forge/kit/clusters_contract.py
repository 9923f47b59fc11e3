"""Contract tests for implementations of the Clusters interface in forge/plan/interfaces.

Subclass ClustersContract and provide these fixtures:

    clusters      the implementation under test, with no clusters yet
    owner         the owner of created resources;  other_owner: a different owner
    make          (name, **fields of ClusterResource) -> a ClusterResource that can be created here;
                  the same name always gives the same full_name

`clean` removes whatever a test created.
"""

import stat
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import yaml

from forge.errors import ForgeError, Interrupted, NotOurs, OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess, Clusters
from forge.plan.resources import ClusterResource
from forge.plan.values import Key, Observed, Owner, Phase, Recorded, RecordPhase

EAST, WEST = Key("cluster", "east"), Key("cluster", "west")
FINGERPRINT = "0123456789abcdef0123456789abcdef"

Make = Callable[..., ClusterResource]


def silent(_: str) -> None:
    """Discard progress messages."""


def recorded(*made: ClusterResource) -> dict[Key, Recorded]:
    """Build the state records for created clusters."""
    keys = {Key("cluster", one.name): one for one in made}
    return {key: Recorded(key, RecordPhase.CREATED, name=one.full_name) for key, one in keys.items()}


class ClustersContract:
    @pytest.fixture
    def owner(self) -> Owner:
        return Owner("lab", "0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f")

    @pytest.fixture
    def other_owner(self) -> Owner:
        return Owner("other", "e1e1e1e1e1e1e1e1e1e1e1e1e1e1e1e1")

    @pytest.fixture(autouse=True)
    def clean(self, clusters: Clusters, make: Make) -> Iterator[None]:
        yield
        wanted = {EAST: make("east"), WEST: make("west")}
        everybody = Owner("", "")
        for key, found in clusters.observe(everybody, wanted, recorded(*wanted.values())).items():
            clusters.remove(found, wanted[key].full_name, threading.Event())

    @pytest.fixture
    def create(self, clusters: Clusters, owner: Owner) -> Callable[..., str]:
        def create(wanted: ClusterResource, by: Owner = owner, **more: Any) -> str:
            cancel = more.get("cancel", threading.Event())
            key = Key("cluster", wanted.name)
            return clusters.create(key, wanted, by, FINGERPRINT, more.get("progress", silent), cancel)

        return create

    @pytest.fixture
    def look(self, clusters: Clusters, owner: Owner) -> Callable[..., Mapping[Key, Observed]]:
        def look(*made: ClusterResource) -> Mapping[Key, Observed]:
            wanted = {Key("cluster", one.name): one for one in made}
            return clusters.observe(owner, wanted, recorded(*made))

        return look

    def test_a_cluster_that_was_never_created_is_not_observed(self, look: Any, make: Make) -> None:
        assert look(make("east")) == {}

    def test_a_created_cluster_is_running_owned_and_reachable(
        self, create: Any, look: Any, clusters: Clusters, make: Make, owner: Owner
    ) -> None:
        identity = create(make("east"))
        found = look(make("east"))[EAST]
        assert (found.owner, found.fingerprint, found.phase) == (owner, FINGERPRINT, Phase.RUNNING)
        assert found.id == identity != ""
        only_recorded = clusters.observe(owner, {}, recorded(make("east")))
        assert only_recorded[EAST].owner == owner
        self.is_private(clusters.access("east"))

    def is_private(self, access: ClusterAccess) -> None:
        """Check that the cluster has its own complete kubeconfig, readable only by the owner."""
        assert stat.S_IMODE(access.kubeconfig.stat().st_mode) == 0o600
        assert access.server.startswith("https://")
        assert access.network_server.startswith("https://")
        text = access.kubeconfig.read_text(encoding="utf-8")
        assert yaml.safe_load(text)["current-context"] == access.context

    def test_concurrently_created_clusters_are_distinct(self, create: Any, look: Any, make: Make) -> None:
        with ThreadPoolExecutor(2) as both:
            ids = list(both.map(create, [make("east"), make("west")]))
        found = look(make("east"), make("west"))
        assert [found[EAST].id, found[WEST].id] == ids
        assert ids[0] != ids[1]

    def test_a_stopped_cluster_can_be_restarted_or_removed(
        self, create: Any, look: Any, clusters: Clusters, make: Make
    ) -> None:
        wanted = make("east")
        identity = create(wanted)
        clusters.stop(EAST, wanted.full_name)
        stopped = look(wanted)[EAST]
        assert (stopped.phase, stopped.fingerprint) == (Phase.STOPPED, FINGERPRINT)
        clusters.start(stopped, wanted, silent, threading.Event())
        running = look(wanted)[EAST]
        assert (running.phase, running.id) == (Phase.RUNNING, identity)
        clusters.stop(EAST, wanted.full_name)
        clusters.remove(look(wanted)[EAST], "", threading.Event())
        assert look(wanted) == {}

    def test_removing_leaves_nothing_and_may_be_done_twice(
        self, create: Any, look: Any, clusters: Clusters, make: Make
    ) -> None:
        wanted = make("east")
        create(wanted)
        file = clusters.access("east").kubeconfig
        found = look(wanted)[EAST]
        clusters.remove(found, wanted.full_name, threading.Event())
        clusters.remove(found, wanted.full_name, threading.Event())
        assert look(wanted) == {}
        assert not file.exists()
        with pytest.raises(OperationFailed):
            clusters.access("east")

    def test_create_replaces_an_owned_cluster(self, create: Any, look: Any, make: Make) -> None:
        before = create(make("east"))
        after = create(make("east"))
        assert look(make("east"))[EAST].id == after != before

    def test_a_foreign_cluster_is_reported_and_left_alone(
        self, create: Any, look: Any, make: Make, other_owner: Owner
    ) -> None:
        identity = create(make("east"), other_owner)
        assert look(make("east"))[EAST].owner == other_owner
        with pytest.raises(NotOurs) as refused:
            create(make("east"))
        assert refused.value.changed is False
        assert look(make("east"))[EAST].id == identity

    def test_a_cancelled_creation_leaves_nothing(self, create: Any, look: Any, make: Make) -> None:
        cancel = threading.Event()
        cancel.set()
        with pytest.raises(Interrupted):
            create(make("east"), cancel=cancel)
        assert look(make("east")) == {}

    def test_access_to_a_missing_cluster_is_refused(self, clusters: Clusters) -> None:
        with pytest.raises(ForgeError):
            clusters.access("nowhere")
