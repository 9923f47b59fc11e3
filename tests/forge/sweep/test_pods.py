"""A fault can hit one pod of a workload, and the sweep does so when there are several."""

import pytest

from forge.api import open_lab
from forge.errors import UsageError
from tests.forge.kit.sweeps import embedded_lab, replicated, sweep_rows

pytestmark = pytest.mark.slow

WEB = "dev/default/deployment/web"
SERVE = ["sh", "-c", 'exec python3 -m http.server 8000 --bind "$POD_IP"']


@pytest.fixture(scope="module")
def forge(tmp_path_factory):
    wait = {"type": "wait", "resource": "deployment/web", "condition": "available"}
    spec = {
        "images": [{"name": "app:1", "process": []}],
        "clusters": [{"name": "dev", "stacks": ["web"]}],
        "stacks": {"web": {"steps": [{"type": "manifest", "path": "web.yaml"}, wait]}},
        "forwards": [{"name": "web", "cluster": "dev"}],
    }
    with embedded_lab(
        tmp_path_factory.mktemp("pods"), spec, {"web.yaml": replicated("web", "app:1", SERVE)}
    ) as forge:
        forge("up")
        yield forge


def pods(lab):
    return {pod["metadata"]["name"] for pod in lab.objects("dev", "pods", namespace="default")}


def test_the_command_and_the_fixture_hit_only_the_pod(forge):
    with open_lab(forge.folder, runtime="embedded") as lab:
        before = pods(lab)
        victim = max(before)
        with lab.fault.kill(WEB, pod=victim):
            assert pods(lab) & before == before - {victim}
        assert len(pods(lab)) == 3
        with pytest.raises(UsageError, match="no running pod called"):
            lab.fault.pause(WEB, pod=victim)
        with pytest.raises(UsageError, match="not the name of a pod"):
            lab.fault.kill(WEB, pod="")

        (fault,) = forge.data("fault", "pause", WEB, "--pod=any")["faults"]
        assert fault["pod"] in pods(lab)
        assert f"its pod {fault['pod']} is paused" in forge("fault", "pause", WEB, check=2).stderr
        forge("fault", "restore", WEB)
        assert lab.status().ok


@pytest.mark.long
@pytest.mark.needs("kubectl")
def test_a_fault_on_a_workload_without_a_running_pod_is_no_evidence(forge):
    with open_lab(forge.folder, runtime="embedded") as lab:
        lab.kubectl("dev", "create", "deployment", "idle", "--image=unmapped")
        traffic = lab.traffic(lambda: True)
        with traffic, lab.fault.kill("dev/default/deployment/idle"):
            traffic.wait(2)
            with pytest.raises(AssertionError, match="none of its pods was running"):
                traffic.assert_no_failures()
            lab.kubectl("dev", "delete", "deployment", "idle")


@pytest.mark.long
def test_replicas_are_no_single_point_of_failure_and_keep_their_pods(forge):
    with open_lab(forge.folder, runtime="embedded") as lab:
        before = pods(lab)
        rows, done = sweep_rows(
            forge, "--url=http://web/", "--expect=stop:dev", f"--expect={WEB}", "*", "kill:*"
        )
        assert len(pods(lab) & before) == 2
    assert rows.pop("partition:dev")["outcome"] == "skipped"
    assert rows.pop("stop:dev")["outcome"] == "down"
    assert list(rows) == [f"pause:{WEB}", f"kill:{WEB}"]
    assert {row["outcome"] for row in rows.values()} <= {"unaffected", "recovered"}
    assert done.returncode == 0


@pytest.mark.long
def test_a_lab_that_a_command_has_set_up_is_not_restarted(tmp_path):
    """The pod deletes the file as it starts, and only the step writes it."""
    page = tmp_path / "site/page"
    serve = ["sh", "-c", f'cd {page.parent}; rm -f page; exec python3 -m http.server 8000 --bind "$POD_IP"']
    steps = [
        {"type": "manifest", "path": "web.yaml"},
        {"type": "wait", "resource": "deployment/web", "condition": "available"},
        {"type": "exec", "command": ["touch", str(page)]},
    ]
    spec = {
        "images": [{"name": "app:1", "process": []}],
        "clusters": [{"name": "dev", "stacks": ["web"]}],
        "stacks": {"web": {"steps": steps}},
        "forwards": [{"name": "web", "cluster": "dev"}],
    }
    files = {"web.yaml": replicated("web", "app:1", serve, replicas=1), "site/other": ""}
    with embedded_lab(tmp_path, spec, files) as forge:
        rows, done = sweep_rows(forge, "--url=http://web/page", "--hold=2s", "--recovery=3s", "web")
    assert [row["outcome"] for row in rows.values()] == ["down", "broken"]
    assert "restarts nothing between rounds, because the command of step/" in done.stdout
