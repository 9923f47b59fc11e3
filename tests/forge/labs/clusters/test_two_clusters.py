"""The two-clusters lab comes up, is idempotent and leaves nothing behind."""

import json
import os
import random
import secrets
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import Forge, processes_left, processes_with
from tests.forge.kit.two_clusters import CLUSTERS, copied, replaced, said
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

WHOLE = "door > west > east"
needs_kubectl = pytest.mark.needs("kubectl")


def kubectl(lab: Forge, cluster: str, *words: str) -> str:
    return lab("cluster", "kubectl", cluster, "--", *words).stdout


def pods(lab: Forge) -> dict[str, str]:
    """Map pod UIDs to names, to detect restarts and rollouts."""
    found: dict[str, str] = {}
    for cluster in CLUSTERS:
        listed = json.loads(kubectl(lab, cluster, "get", "pods", "-n", "echo", "-o", "json"))
        found |= {pod["metadata"]["uid"]: pod["metadata"]["name"] for pod in listed["items"]}
    return found


def planned(lab: Forge) -> list[str]:
    changes: list[dict[str, Any]] = lab.data("plan")["changes"]
    return [f"{c['verb']} {c['kind']}/{c['name']}" for c in changes]


@contextmanager
def new_lab(parent: Path) -> Iterator[tuple[Forge, int]]:
    folder = parent / "lab"
    port = copied(folder, f"two-{secrets.token_hex(4)}")
    lab = ForkedForge(
        folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(parent / "xdg")}, timeout_s=240
    )
    try:
        yield lab, port
    finally:
        lab("down")
    assert processes_left(folder) == {}
    assert not (folder / ".forge").exists()


@pytest.fixture
def empty(tmp_path: Path) -> Iterator[tuple[Forge, int]]:
    with new_lab(tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Forge, int]]:
    """One running lab. Each test that uses it leaves it complete and with an empty plan."""
    with new_lab(tmp_path_factory.mktemp("running")) as made:
        made[0]("up")
        yield made


@needs_kubectl
def test_up_is_idempotent(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    assert said(port) == WHOLE
    assert forge.data("status")["ok"]
    before = pods(forge), forge.data("service", "list")
    again = forge("up")
    assert "No changes" in again.stdout
    assert "No changes" in forge("up", "--parallel", "1").stdout
    assert (pods(forge), forge.data("service", "list")) == before


@pytest.mark.long
@needs_kubectl
def test_only_changed_steps_are_reapplied(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    before = pods(forge)
    replaced(
        forge.folder / "manifests" / "namespace.yaml",
        "metadata: {name: echo}",
        "metadata: {name: echo, labels: {a: b}}",
    )
    assert planned(forge) == [f"update step/{c}/namespace/01-manifest" for c in CLUSTERS]
    forge("up")
    assert planned(forge) == []
    assert pods(forge) == before
    assert "a=b" in kubectl(forge, "east", "get", "namespace", "echo", "--show-labels")
    assert said(port) == WHOLE


@pytest.mark.long
@needs_kubectl
def test_manual_changes_and_deletions_are_reverted(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    kubectl(forge, "east", "delete", "service", "echo", "-n", "echo")
    kubectl(
        forge,
        "west",
        "patch",
        "configmap",
        "peers",
        "-n",
        "echo",
        "--type=merge",
        "-p",
        '{"data":{"PEER":"http://nowhere"}}',
    )
    found = planned(forge)
    assert "update step/west/peers/01-configmap" in found
    assert any(line.endswith("step/east/echo/02-template-manifest") for line in found)
    forge("up")
    assert planned(forge) == []
    assert said(port) == WHOLE


@needs_kubectl
def test_unrelated_external_changes_are_kept(lab: tuple[Forge, int]) -> None:
    forge, _ = lab
    kubectl(forge, "east", "annotate", "deployment", "echo", "-n", "echo", "somebody=else")
    assert planned(forge) == []


@pytest.mark.long
@needs_kubectl
def test_removing_a_step_prunes_its_objects(empty: tuple[Forge, int]) -> None:
    forge, _ = empty
    forge("up")
    replaced(forge.folder / "forge.yaml", "stacks: [namespace, peers, echo]", "stacks: [namespace, echo]")
    assert "remove step/west/peers/01-configmap" in planned(forge)
    forge("up")
    assert "peers" not in kubectl(forge, "west", "get", "configmaps", "-n", "echo")


def test_a_killed_daemon_restarts_with_its_data(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    daemons = [pid for pid, line in processes_with(str(forge.folder)).items() if "--name two-east" in line]
    assert len(daemons) == 1
    os.kill(daemons[0], signal.SIGKILL)
    forge("up")
    assert planned(forge) == []
    assert said(port) == WHOLE


@pytest.mark.long
def test_a_stopped_cluster_is_started_and_checked(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    forge("fault", "stop", "cluster/east")
    plan = forge.data("plan")["changes"]
    assert {"kind": "cluster", "name": "east"}.items() <= plan[0].items()
    forge("up")
    assert planned(forge) == []
    assert said(port) == WHOLE


@pytest.mark.long
@needs_kubectl
def test_up_restores_a_faulted_workload(lab: tuple[Forge, int]) -> None:
    forge, port = lab
    forge("fault", "kill", "east/echo/deployment/echo")
    assert "0/0" in kubectl(forge, "east", "get", "deployment", "echo", "-n", "echo")
    assert [f["name"] for f in forge.data("fault", "list")["faults"]] == ["east/echo/deployment/echo"]
    forge("up")
    assert forge.data("fault", "list")["faults"] == []
    assert planned(forge) == []
    assert said(port) == WHOLE


def test_the_graph_names_the_edge_between_the_clusters(empty: tuple[Forge, int]) -> None:
    text = empty[0]("graph", "--format", "text").stdout
    mermaid = empty[0]("graph", "--format", "mermaid").stdout
    assert "step/west/peers/01-configmap" in text
    assert "step/east/echo/04-capture" in text
    assert mermaid.startswith(("graph", "flowchart"))


@pytest.mark.long
@pytest.mark.parametrize(
    ("told", "number"),
    [
        pytest.param("cluster/west", signal.SIGKILL, id="a cluster is made, SIGKILL"),
        pytest.param("step/east/echo/03-wait", signal.SIGINT, id="a step waits, SIGINT"),
        pytest.param("service/door", signal.SIGTERM, id="a service starts, SIGTERM", marks=pytest.mark.long),
    ],
)
def test_up_resumes_after_a_signal(empty: tuple[Forge, int], told: str, number: signal.Signals) -> None:
    forge, port = empty
    with forge.running("up", "--verbose") as process:
        assert process.stderr is not None
        for line in process.stderr:
            if f"{told} creating" in line:
                break
        process.send_signal(number)
        process.wait(120)
    forge("up")
    assert planned(forge) == []
    assert said(port) == WHOLE


def write_points() -> list[Any]:
    """Select journal writes of `up` as kill points: a sample by default, more in the long tests."""
    sampled = {7, 29}
    shuffled = random.Random(0).sample(range(1, 46), 45)
    return [
        pytest.param(n, marks=() if n in sampled else (pytest.mark.long,))
        for n in sorted({*sampled, *some_of(shuffled)})
    ]


@pytest.mark.long
@pytest.mark.parametrize("point", write_points())
def test_killed_at_any_write_of_its_journal_up_converges(empty: tuple[Forge, int], point: int) -> None:
    forge, port = empty
    was_killed = forge.killed_at(point, "up")
    forge("up")
    assert planned(forge) == []
    assert said(port) == WHOLE
    assert was_killed or point > 40


@pytest.mark.long
@pytest.mark.parametrize("point", write_points())
def test_killed_at_any_write_of_its_journal_down_leaves_nothing(empty: tuple[Forge, int], point: int) -> None:
    """The fixture's teardown runs `down` and checks for leftovers."""
    empty[0].killed_at(point, "up")


@pytest.mark.long
@pytest.mark.parametrize(
    ("pattern", "point"),
    [
        ("*/clusters/*/.about.json.tmp", 1),
        ("*/clusters/*/.about.json.tmp", 2),
        *(
            pytest.param(f"*/.forge/{folder}*", point, marks=pytest.mark.long)
            for folder in ("clusters", "secrets", "runtime")
            for point in range(1, 13)
        ),
    ],
)
def test_killed_between_two_changes_of_its_files_down_leaves_nothing(empty, pattern, point):
    assert empty[0].killed_before(pattern, point, "up")


@pytest.mark.long
def test_concurrent_ups_are_serialized(empty: tuple[Forge, int]) -> None:
    forge, port = empty
    with forge.running("up") as first:
        forge("up")
        assert first.wait(120) == 0
    assert planned(forge) == []
    assert said(port) == WHOLE
