"""The Kubernetes client against the embedded API server."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kubernetes.config import kube_config

from forge.errors import OperationFailed
from forge.host.kube.client import KubernetesClient, open_kube
from forge.plan.interfaces.clusters import ClusterAccess
from tests.forge.kit.embedded_cluster import EmbeddedCluster, running
from tests.forge.kit.kube_contract import (
    DEADLINE_S,
    OWNER,
    KubeContract,
    apply,
    delete,
    thing,
    widget_definition,
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedCluster]:
    with running(tmp_path_factory.mktemp("cluster")) as started:
        yield started


def reach(cluster: EmbeddedCluster) -> ClusterAccess:
    return ClusterAccess(cluster.kubeconfig, "lab", cluster.url, cluster.url, b"")


@contextmanager
def opened(cluster: EmbeddedCluster) -> Iterator[KubernetesClient]:
    kube = open_kube(reach(cluster), "east")
    try:
        yield kube
    finally:
        kube.close()


@pytest.fixture(scope="module")
def kube(cluster: EmbeddedCluster) -> Iterator[KubernetesClient]:
    with opened(cluster) as kube:
        yield kube


@pytest.mark.slow
def test_a_client_leaves_no_key_for_the_library_to_remove_at_exit(cluster, monkeypatch):
    """That removal fails with a traceback if a background thread opens a client meanwhile."""
    monkeypatch.setattr(kube_config, "_temp_files", {})
    with opened(cluster) as kube:
        assert kube.get("v1", "Namespace", "", "default")
    assert kube_config._temp_files == {}


@pytest.mark.slow
class TestApiKube(KubeContract):
    @pytest.mark.long
    def test_five_thousand_documents(self, kube: KubernetesClient, space: str) -> None:
        told: list[str] = []
        refs = kube.apply(
            [thing("ConfigMap", f"c{i}", space) for i in range(5000)],
            owner=OWNER,
            progress=told.append,
            cancel=threading.Event(),
        )
        assert kube.observe(refs) == {ref: ref for ref in refs}
        assert "applied 2,500 of 5,000 objects" in told

    def test_every_rejected_object_is_reported(self, kube: KubernetesClient, space: str) -> None:
        objects = [
            thing("ConfigMap", "good", space),
            thing("ConfigMap", "Bad", space),
            thing("ConfigMap", "w", "nowhere"),
        ]
        with pytest.raises(OperationFailed) as caught:
            apply(kube, *objects, places=["a", "b", "c"])
        assert caught.value.what == "2 of 3 objects could not be applied"
        assert "ConfigMap nowhere/w (c)" in caught.value.detail[1]
        assert caught.value.changed is True
        assert kube.get("v1", "ConfigMap", space, "good") is not None

    def test_a_field_that_does_not_exist_is_refused(self, kube: KubernetesClient, space: str) -> None:
        with pytest.raises(OperationFailed, match="replicsa"):
            apply(kube, thing("Deployment", "w", space, "apps/v1", spec={"replicsa": 1}))

    def test_a_namespace_is_deleted_with_its_contents(self, kube: KubernetesClient) -> None:
        refs = apply(kube, thing("Namespace", "short-lived"), thing("ConfigMap", "a", "short-lived"))
        assert delete(kube, refs[0]) == (refs[0],)
        assert kube.observe(refs) == {}


@pytest.mark.long
def test_requests_are_retried_until_the_server_is_back(tmp_path_factory: pytest.TempPathFactory) -> None:
    with running(tmp_path_factory.mktemp("cluster")) as cluster, opened(cluster) as kube:
        apply(kube, thing("ConfigMap", "before"))
        watching = kube.watch(
            "v1", "ConfigMap", "default", "after", cancel=threading.Event(), timeout_s=DEADLINE_S
        )
        assert next(watching) is None
        cluster.kill()
        with pytest.raises(OperationFailed, match="API of cluster east is unreachable") as caught:
            kube.identity()
        assert caught.value.is_transient
        restart = threading.Timer(0.3, cluster.start)
        restart.start()
        refs = apply(kube, thing("ConfigMap", "after"))
        restart.join()
        assert kube.observe(refs) == {refs[0]: refs[0]}
        assert next(watching) is not None


@pytest.mark.slow
def test_a_cancel_stops_an_apply_to_an_unreachable_server(tmp_path_factory: pytest.TempPathFactory) -> None:
    with running(tmp_path_factory.mktemp("cluster")) as cluster, opened(cluster) as kube:
        kube.identity()
        cluster.kill()
        cancel = threading.Event()
        threading.Timer(0.2, cancel.set).start()
        with pytest.raises(Exception, match="was stopped"):
            kube.apply([thing("ConfigMap", "a")], owner=OWNER, progress=lambda _: None, cancel=cancel)


def test_apply_waits_for_a_terminating_object_before_recreating_it(kube: KubernetesClient) -> None:
    held = thing("ConfigMap", "held")
    held["metadata"]["finalizers"] = ["lab.test/held"]
    (first,) = apply(kube, held)
    leaving = threading.Event()

    def let_go() -> None:
        leaving.wait(DEADLINE_S)
        kube.patch("v1", "ConfigMap", "default", "held", {"metadata": {"finalizers": None}})

    threads = [threading.Thread(target=delete, args=(kube, first)), threading.Thread(target=let_go)]
    for thread in threads:
        thread.start()
    for now in kube.watch("v1", "ConfigMap", "default", "held", cancel=leaving, timeout_s=DEADLINE_S):
        if now is not None and now["metadata"].get("deletionTimestamp"):
            leaving.set()
    (second,) = apply(kube, thing("ConfigMap", "held"))
    for thread in threads:
        thread.join()
    assert second.uid != first.uid
    assert kube.observe([second]) == {second: second}


@pytest.mark.long
def test_a_recreated_cluster_uses_its_new_kubeconfig(tmp_path: Path) -> None:
    """The new cluster has a different CA and port, and no CRDs, so nothing cached may be reused."""
    access_file = tmp_path / "kubeconfig"
    with running(tmp_path / "first") as first:
        access_file.write_text(first.kubeconfig.read_text())
        kube = open_kube(ClusterAccess(access_file, "", "", "", b""), "east")
        apply(kube, widget_definition(), thing("Widget", "w", "default", "lab.test/v1"))
        before = kube.identity()
    with running(tmp_path / "second") as second:
        access_file.write_text(second.kubeconfig.read_text())
        assert kube.identity() not in ("", before)
        assert kube.find("widgets.lab.test", "default") == ()
        with pytest.raises(OperationFailed, match="FG0733"):
            apply(kube, thing("Widget", "w", "default", "lab.test/v1"))
        kube.close()
