"""What `up` waits for, gives up on and forgives, with real processes on the embedded runtime."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.forge.kit import operands
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow


class Lab(ForkedForge):
    def write(self, *steps, **spec):
        spec = {
            "runtime": {"provider": "embedded"},
            "images": [{"name": "sh", "process": ["sh", "-c"]}],
            **spec,
        }
        if steps:
            spec |= {"clusters": [{"name": "dev", "stacks": ["app"]}], "stacks": {"app": {"steps": steps}}}
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        document = head | {"metadata": {"name": self.folder.name}, "spec": spec}
        (self.folder / "forge.yaml").write_text(json.dumps(document))

    def manifest(self, name, script, probe=None, **container):
        """Write a Deployment whose script and probe run in the lab's folder, and return its step."""
        container |= {"name": "app", "image": "sh", "args": [self.inside(script)]}
        if probe:
            container["readinessProbe"] = {
                "exec": {"command": ["sh", "-c", self.inside(probe)]},
                "periodSeconds": 1,
            }
        template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
        spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
        document = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
        (self.folder / f"{name}.yaml").write_text(json.dumps(document))
        return {"type": "manifest", "path": f"{name}.yaml"}

    def service(self, name, script, check=None, **fields):
        if check:
            command = ["sh", "-c", self.inside(check)]
            fields["healthCheck"] = {"type": "exec", "command": command, "interval": "100ms", "retries": 300}
        return {"name": name, "image": "sh", "args": [self.inside(script)], **fields}

    def inside(self, script):
        return f"cd {self.folder}; {script}"


STAY = "exec sleep 600"


@pytest.fixture
def lab(tmp_path):
    lab = Lab(tmp_path / new_name(), {"XDG_STATE_HOME": str(tmp_path / "xdg")}, 120)
    lab.folder.mkdir()
    yield lab
    lab("down")


def test_what_never_gets_ready_is_named_last_and_is_an_error_only_on_request(lab):
    sealed = lab.manifest("vault", STAY, probe="test -e unsealed")
    lacking = lab.manifest("app", STAY, envFrom=[{"secretRef": {"name": "later"}}])
    lab.write(sealed, lacking)
    last = lab("up", "--timeout=3").stdout.splitlines()[-1]
    assert last.startswith("not ready: Deployment default/vault in dev")
    assert "Deployment default/app in dev" in last
    assert set(lab.data("up", "--timeout=1")["outcome"]["notReady"]) == {
        "Deployment default/vault in dev",
        "Deployment default/app in dev",
    }
    assert "FG0767" in lab("up", "--wait", "--timeout=1", check=6).stderr
    lab.write(sealed, wait=True)
    lab("up", "--timeout=1", check=6)
    (lab.folder / "unsealed").touch()
    assert "not ready" not in lab("up").stdout


def test_what_was_ready_must_become_so_again_also_in_the_next_run(lab):
    lab.write(lab.manifest("app", STAY, probe="true"))
    lab("up")
    lab.manifest("app", STAY, probe="false")
    for _ in range(2):
        assert "not ready within 2 s" in lab("up", "--timeout=2", check=6).stderr
    assert "Deployment default/app is not ready: " in lab("plan").stdout


@pytest.mark.long
def test_a_crash_that_ends_once_a_dependency_is_up_is_no_failure(lab):
    needy = "test -e db-up && " + STAY
    database = lab.manifest("db", "sleep 5; touch db-up; " + STAY, probe="test -e db-up")
    service = lab.service("worker", needy, check="true", restart="always")
    lab.write(
        lab.manifest("app", needy), database, services=[service, lab.service("cache", STAY, "test -e db-up")]
    )
    done = lab("up")
    assert "keeps exiting" in done.stderr
    assert "not ready" not in done.stdout


@pytest.mark.long
def test_a_program_that_crashes_slowly_is_not_ready_until_it_stops_doing_so(lab):
    script = f"test -e mended && {STAY}; sleep 2; echo BOOT FAILED; exit 1"
    lab.write(services=[lab.service("web", script, restart="always")])
    lab("up", check=None)  # its first run may look sound
    eventually(lambda: lab("status", check=None).stdout, lambda text: "keeps exiting after" in text)
    assert "BOOT FAILED" in lab("up", check=6).stderr
    (lab.folder / "mended").touch()
    lab("up", "--wait")
    assert "was restarted" in lab("status").stdout


@pytest.mark.long
@pytest.mark.needs("kubectl")
def test_a_workload_that_works_only_once_patched_is_not_awaited_before_its_patch(lab):
    def patch(mode):
        return {"type": "exec", "command": ["kubectl", "set", "env", "deployment/app", f"MODE={mode}"]}

    for edit in ("first", "second"):
        step = lab.manifest(
            "app", f"test $MODE = on && {STAY} # {edit}", env=[{"name": "MODE", "value": "off"}]
        )
        lab.write(step, patch("on"), wait=True)
        lab("up")
        lab("plan", "--detailed-exitcode")
    lab("stop")
    lab("up")
    lab("status")
    lab("fault", "stop", "dev/default/deployment/app")
    lab("fault", "restore", "--all")
    lab("status")
    lab.write(step, patch("wrong"), wait=True)
    lab("up", check=6)


def test_a_step_can_opt_out_and_a_second_up_does_not_pass_what_the_first_failed(lab):
    crashing = lab.manifest("app", "echo BOOT FAILED")
    lab.write(crashing)
    for _ in range(2):
        assert "BOOT FAILED" in lab("up", check=6).stderr
    lab.write(crashing | {"awaitReady": False}, wait=True)
    assert lab.data("plan")["changes"] == []
    lab("up")


@pytest.mark.needs("kubectl")
def test_a_workload_that_a_command_creates_is_awaited_too(lab):
    lab.manifest("app", "echo BOOT FAILED; exit 1")
    lab.write({"type": "exec", "command": ["kubectl", "apply", "-f", "app.yaml"]})
    for _ in range(2):
        assert "BOOT FAILED" in lab("up", check=6).stderr


@pytest.mark.parametrize("edit", ["ConfigMap", pytest.param("manifest", marks=pytest.mark.long)])
def test_a_later_command_sees_the_new_pod(lab, edit):
    def write(word):
        words = {"ConfigMap": "", "manifest": "", edit: word}
        script = f"sleep 2; echo ${{WORD}}{words['manifest']} >said; touch ready-${{WORD}}{words['manifest']}; {STAY}"
        probe = f"test -e ready-${{WORD}}{words['manifest']}"
        lab.write(
            {"type": "configmap", "name": "app", "data": {"WORD": words["ConfigMap"]}},
            lab.manifest("app", script, probe, envFrom=[{"configMapRef": {"name": "app"}}]),
            {"type": "exec", "command": ["sh", "-c", "cat said >seen || true"]},
        )

    write("old")
    lab("up")
    write("new")
    actions = [one["action"] for one in lab.data("plan")["schedule"]]
    assert actions.index("await-rollouts/step/dev/app/03-exec") < actions.index("step/dev/app/03-exec")
    lab("up")
    assert (lab.folder / "seen").read_text() == "new\n"


def test_a_server_that_exits_with_0_has_failed_and_a_job_has_not(lab):
    job = lab.service("job", "echo ran >>runs", restart="no")
    lab.write(
        services=[job, lab.service("server", "sleep 0.6; echo BOOT FAILED", check="false", restart="no")]
    )
    assert "BOOT FAILED" in lab("up", check=6).stderr
    lab("service", "start", "job")
    assert (lab.folder / "runs").read_text() == "ran\nran\n"


def test_a_service_that_an_edit_of_another_ends_fails_that_run(lab):
    client = lab.service("client", "until test -e broken; do sleep 0.05; done; exit 3", restart="no")
    lab.write(services=[client, lab.service("db", STAY)])
    lab("up")
    lab.write(services=[client, lab.service("db", "touch broken; " + STAY)])
    assert "service/client did not come up" in lab("up", check=6).stderr


def test_a_service_without_a_health_gate_is_named_but_not_awaited(lab):
    lab.write(services=[lab.service("vault", STAY, check="false", healthGate=False)])
    assert lab("up").stdout.splitlines()[-1].startswith("not ready: service/vault")
    lab("up", "--wait", "--timeout=1", check=6)


@pytest.mark.needs("kubectl")
def test_what_a_custom_resource_owns_and_reports_is_part_of_the_lab(lab):
    def kubectl(*arguments):
        return lab("cluster", "kubectl", "dev", "--", *arguments).stdout

    def create(document, owner):
        uid = kubectl("get", "database", owner, "-ojsonpath={.metadata.uid}")
        (lab.folder / "made.json").write_text(json.dumps(operands.owned(document, owner, uid)))
        kubectl("create", f"--filename={lab.folder}/made.json")

    def report(**status):
        kubectl("patch", "database/db", "--type=merge", f"--patch={json.dumps({'status': status})}")

    (lab.folder / "db.json").write_text(json.dumps(operands.listed(operands.CRD, operands.database("db"))))
    step = {"type": "manifest", "path": "db.json"}
    lab.write(step, wait=True)
    lab("up")

    report(conditions=[{"type": "Ready", "status": "False", "message": "no quorum"}])
    assert "no quorum" in lab("up", "--timeout=1", check=6).stderr
    assert "no quorum" in lab("status", check=6).stdout

    lab.manifest("server", "echo BOOT FAILED; exit 1")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(lab, "up", check=6)
        create(operands.database("shard"), owner="db")
        create(json.loads((lab.folder / "server.yaml").read_text()), owner="shard")
    assert (
        "Deployment default/server did not become available; Database default/db" in waiting.result().stderr
    )
    assert "BOOT FAILED" in waiting.result().stderr

    report(conditions=[{"type": "Ready", "status": "True"}])
    assert "dev/deployment/server" in lab("status", check=6).stdout
    lab.write(step | {"awaitReady": False}, wait=True)
    lab("up")
    lab("status")


@pytest.mark.long
@pytest.mark.needs("kubectl")
def test_an_operator_that_starts_late_gets_time_to_act(lab):
    (lab.folder / "db.json").write_text(json.dumps(operands.listed(operands.CRD, operands.database("db"))))
    stalled = {"status": {"conditions": [{"type": "Stalled", "status": "True", "message": "no licence"}]}}
    kubectl = f"{shutil.which('kubectl')} --kubeconfig=.forge/clusters/dev/kubeconfig"
    act = f"{kubectl} patch database/db --type=merge --patch='{json.dumps(stalled)}'"
    operator = lab.manifest("operator", f"sleep 15; touch up; sleep 3; {act}; {STAY}", probe="test -e up")
    lab.write({"type": "manifest", "path": "db.json"}, operator)
    lab.env["FORGE_MIN_UPTIME"] = "12"
    assert "no licence" in lab("up", check=6).stderr
