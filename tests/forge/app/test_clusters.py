"""`up` and `down` of clusters, load balancers and images, interrupted at every point."""

import shutil
from pathlib import Path

import pytest

from forge.errors import NotOurs, OperationFailed
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Killed, Machine

pytestmark = pytest.mark.slow

METALLB = Path(__file__).parents[2] / "kind" / "metallb.yaml"
SPEC = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: docker}
  network: {loadBalancer: {manifest: {path: metallb.yaml}}}
  clusters: [{name: east}, {name: west}]
  images: [{name: "app:1", load: all}]
"""
CALLS = (
    "create_cluster east",
    "create_cluster west",
    "load_image app:1",
)


@pytest.fixture(autouse=True)
def _own_host_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))


@pytest.fixture
def lab(tmp_path: Path) -> FakeClusterLab:
    made = FakeClusterLab(tmp_path, Machine())
    made.write(SPEC)
    shutil.copy(METALLB, tmp_path / "metallb.yaml")
    return made


def clean(lab: FakeClusterLab) -> None:
    lab.down()
    assert lab.inventory() == set()


def test_up_creates_everything_and_is_idempotent(lab: FakeClusterLab) -> None:
    assert lab.up()[1].is_complete
    calls = list(lab.fleet.calls)
    created = [call for call in calls if call.startswith("create_cluster")]
    assert sorted(created) == ["create_cluster east", "create_cluster west"]
    assert calls.count("load_image app:1") == 2
    assert {c.images["app:1"] for c in lab.fleet.clusters.values()} == {"sha256:app-1"}
    plan, _ = lab.up()
    assert plan.is_empty
    assert lab.fleet.calls == calls


@pytest.mark.long
@pytest.mark.parametrize("at", ["before", "halfway", "after"])
@pytest.mark.parametrize("call", CALLS)
def test_up_resumes_after_any_kill_and_down_leaves_nothing(lab: FakeClusterLab, call: str, at: str) -> None:
    lab.parallel = 1

    def kill(now: str) -> None:
        if now == call:
            raise Killed(now)

    setattr(lab.fleet, at, kill)
    if not (call.startswith("load") and at == "halfway"):  # an image load has no halfway hook
        with pytest.raises(Killed):
            lab.up()
    setattr(lab.fleet, at, lambda _: None)
    assert lab.up()[1].is_complete
    assert lab.up()[0].is_empty
    assert all(c.whole and c.running for c in lab.fleet.clusters.values())
    clean(lab)


def test_a_failed_cluster_spares_the_other_and_is_created_on_the_next_run(lab: FakeClusterLab) -> None:
    lab.fleet.fail["create_cluster west"] = [
        OperationFailed("FG0702", "kind could not make it", changed=False)
    ]
    _, outcome = lab.up()
    assert not outcome.is_complete
    assert lab.fleet.inventory() == {"cluster forge-east"}
    assert "create cluster/west, not found" in lab.plan()
    assert lab.up()[1].is_complete
    clean(lab)


def test_a_partly_created_cluster_is_replaced_with_a_cause(lab: FakeClusterLab) -> None:
    lab.parallel = 1

    def kill(now: str) -> None:
        raise Killed(now)

    lab.fleet.halfway = kill
    with pytest.raises(Killed):
        lab.up()
    lab.fleet.halfway = lambda _: None
    assert "replace cluster/east, its last apply did not finish" in lab.plan()


def test_an_unresponsive_cluster_is_started_and_keeps_its_identity(lab: FakeClusterLab) -> None:
    lab.up()
    before = lab.fleet.clusters["forge-east"].id
    lab.fleet.clusters["forge-east"].answers = False
    assert "start cluster/east" in lab.plan()
    assert lab.up()[1].is_complete
    assert lab.fleet.clusters["forge-east"].id == before
    assert "start_cluster east" in lab.fleet.calls


def test_a_deleted_cluster_is_recreated_with_its_contents(lab: FakeClusterLab) -> None:
    lab.up()
    del lab.fleet.clusters["forge-west"]
    plan = lab.plan()
    for key in ("cluster/west", "balancer/west", "load/west/app:1"):
        assert f"create {key}" in plan
    assert "east" not in plan
    assert lab.up()[1].is_complete


def test_a_foreign_cluster_with_the_same_name_aborts_before_any_change(lab: FakeClusterLab) -> None:
    other = FakeClusterLab(lab.folder / "other", Machine())
    other.fleet, other.apis = lab.fleet, lab.apis
    other.write(SPEC.replace("name: lab}", "name: other}"))
    shutil.copy(METALLB, other.folder / "metallb.yaml")
    other.up()
    calls = list(lab.fleet.calls)
    with pytest.raises(NotOurs, match="forge-east") as refused:
        lab.up()
    assert lab.fleet.calls == calls
    assert "clusterPrefix" in refused.value.hint


def test_adding_nodes_recreates_the_cluster_and_its_contents(lab: FakeClusterLab) -> None:
    lab.up()
    before = lab.fleet.clusters["forge-west"].id
    lab.write(SPEC.replace("{name: east}", "{name: east, nodes: {workers: 2}}"))
    plan = lab.plan()
    assert "replace cluster/east, configuration differs" in plan
    assert "create balancer/east, cluster/east is replaced" in plan
    assert lab.up_deleting()[1].is_complete
    assert lab.fleet.clusters["forge-west"].id == before
    assert lab.fleet.clusters["forge-east"].resource.workers == 2
    assert lab.up()[0].is_empty


def test_another_image_under_the_same_name_is_loaded_again(lab: FakeClusterLab) -> None:
    lab.up()
    lab.fleet.local["app:1"] = "sha256:app-2"
    assert "create load/east/app:1" in lab.plan()
    lab.up()
    assert {c.images["app:1"] for c in lab.fleet.clusters.values()} == {"sha256:app-2"}


def test_only_the_cluster_dropped_from_the_config_is_removed(lab: FakeClusterLab) -> None:
    lab.up()
    lab.write(SPEC.replace(", {name: west}", ""))
    lab.up_deleting()
    assert lab.fleet.inventory() == {"cluster forge-east"}
    clean(lab)
