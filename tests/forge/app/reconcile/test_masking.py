"""A tool's error may quote a secret anywhere."""

from dataclasses import replace

import pytest

from forge.app.reconcile.masking import RunMasking
from forge.errors import OperationFailed, Unhealthy
from forge.host.kube.errors import ApiFailure, request_failed
from forge.notes import WarningNote
from forge.plan.objects import ObjectRef
from forge.plan.secret_inputs import missing_inputs
from forge.plan.values import Key, Recorded, RecordPhase, StepOutput
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD, FakeLab, file

QUOTE = "login hunter22"
STEP = Key("step", "dev/app/01-exec")


def test_every_part_of_an_error_is_masked(tmp_path):
    error = OperationFailed("FG0706", QUOTE, why=QUOTE, hint=QUOTE, detail=(QUOTE,))
    error.log = ("tool", QUOTE)

    def fail(change):
        if change == "create_service db":
            raise error

    lab = FakeLab(tmp_path)
    lab.write(file("name: db, env: {PASSWORD: hunter22}"))
    lab.machine.before = fail
    assert not lab.up()[1].is_complete
    log = lab.lab.state_dir / "logs/tool.failed.log"
    assert (error.what, error.why, *error.detail, log.read_text()) == ("login ***",) * 4
    assert error.hint == f"login ***; the whole output is in {log}"
    assert "hunter22" not in str(error)
    assert log.stat().st_mode & 0o777 == 0o600


@pytest.fixture
def run(tmp_path, monkeypatch):
    """A lab that is up, with the journal and the masking of that run."""
    lab = FakeClusterLab(tmp_path, Machine())
    made = []

    def masking(prepared, journal):
        made[:] = journal, RunMasking(prepared, journal)
        return made[1]

    monkeypatch.setattr("forge.app.reconcile.apply_plan.RunMasking", masking)
    lab.write(f"{HEAD}  secrets: [{{name: password}}]\n  clusters: [{{name: dev}}]\n")
    assert lab.up()[1].is_complete
    return lab, *made


def test_the_secrets_are_read_again_after_whatever_can_make_one(run):
    lab, journal, masking = run
    step = Recorded(STEP, RecordPhase.CREATED)
    for value, record in {
        "hunter-captured": replace(step, at=1, captures={"token": "x"}),
        "hunter-written": replace(step, at=2, outputs=(StepOutput("file", ".env"),)),
        "hunter-generated": replace(step, at=3, key=Key("secret", "password")),
    }.items():
        journal.state = replace(journal.state, resources={})
        assert masking.text(value) == value
        lab.shelf.values["password"] = value.encode()
        journal.state = replace(journal.state, resources={record.key: record})
        assert masking.text("." * 390 + value) == "." * 390 + "***"


def test_a_pods_log_is_masked_with_its_clusters_secrets(run):
    lab, _, masking = run
    api = lab.adapters(lab.lab, "", None).kube("dev").cluster
    metadata = {"name": "db", "namespace": "shop"}
    api.put({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"word": "aHVudGVyMjI="}})
    error = Unhealthy("FG0782", "it has crashed", detail=(QUOTE,))
    masking.mask_error(STEP, error)
    assert error.detail == ("login ***",)


def test_a_masked_warning_is_still_a_warning(run):
    *_, masking = run
    (password,) = masking.secrets()
    assert masking.text(WarningNote(f"login {password}")).message == "login ***"


def failing_reads(monkeypatch, error):
    def fail(*_):
        raise error

    monkeypatch.setattr("forge.app.secrets.add_cluster_secrets", fail)


@pytest.mark.parametrize(
    ("status", "message", "phase", "key", "is_withheld"),
    [
        pytest.param(0, "refused", RecordPhase.CREATED, STEP, True, id="no answer"),
        pytest.param(401, "Unauthorized", RecordPhase.CREATED, STEP, True, id="expired credentials"),
        pytest.param(403, "secrets is forbidden", RecordPhase.CREATED, STEP, False, id="no permission"),
        pytest.param(0, "refused", RecordPhase.CREATING, STEP, False, id="never up"),
        pytest.param(0, "refused", RecordPhase.CREATED, Key("service", "db"), False, id="a service's log"),
    ],
)
def test_output_is_withheld_if_a_clusters_secrets_cannot_be_read(
    run, monkeypatch, status, message, phase, key, is_withheld
):
    _, journal, masking = run
    journal.state = journal.state.with_record(
        replace(journal.state.resources[Key("cluster", "dev")], phase=phase)
    )
    failing_reads(monkeypatch, request_failed("dev", "list secrets", ApiFailure(status, message)))
    error = Unhealthy("FG0782", "it has crashed", detail=("a line",))
    masking.mask_error(key, error)
    assert ("Secrets of cluster dev cannot be read" in error.detail[0]) == is_withheld
    assert ("a line" in error.detail) != is_withheld


def test_the_labs_own_secrets_are_masked_without_the_right_to_list_them(run, monkeypatch):
    lab, journal, masking = run
    metadata = {"name": "db", "namespace": "shop"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"word": "aHVudGVyMjI="}}
    lab.adapters(lab.lab, "", None).kube("dev").cluster.put(secret)
    journal.state = journal.state.with_record(
        Recorded(STEP, RecordPhase.CREATED, objects=(ObjectRef.of(secret),))
    )
    failing_reads(monkeypatch, request_failed("dev", "list secrets", ApiFailure(403, "is forbidden")))
    assert (masking.read_clusters(), masking.text(QUOTE)) == ("", "login ***")


def test_only_a_completed_up_forgets_a_rotated_input(tmp_path, monkeypatch):
    lab = FakeClusterLab(tmp_path, Machine())
    inputs = "  inputs: [{name: HOOK, secret: true}, {name: TAG, default: a}, {name: OWN, secret: true, default: b}]\n"
    cluster = "  clusters: [{name: %s, properties: {a: '${env:HOOK}', b: '${env:TAG}'}}]\n"
    service = "  services: [{name: db, image: 'app:1', env: {A: '${env:OWN}', B: '${env:HOOK}'}}]\n"

    def up_with(value, name):
        monkeypatch.setenv("HOOK", value)
        lab.write(HEAD + inputs + cluster % name + service)
        is_complete = lab.up()[1].is_complete
        state = lab.lab.state()
        assert value not in lab.lab.store.path.read_text()
        missing = missing_inputs(lab.lab.load(), state.secret_inputs, state.key)
        return is_complete, list(state.secret_inputs.values()), missing is not None

    def fail(change):
        if change == "create_service db":
            raise OperationFailed("FG0706", "it has failed")

    assert up_with("walnut", "dev") == (True, ["HOOK"], False)
    lab.machine.before = fail
    assert up_with("hazel", "dev}, {name: more") == (False, ["HOOK", "HOOK"], True)
    lab.machine.before = lambda _: None
    assert up_with("hazel", "dev}, {name: more") == (True, ["HOOK"], False)
