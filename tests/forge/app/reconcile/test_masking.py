"""A tool's error may quote a secret anywhere."""

from dataclasses import replace

import pytest

from forge.app.reconcile.masking import RunMasking
from forge.errors import OperationFailed, Unhealthy
from forge.notes import WarningNote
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
    (password,) = masking.secrets().texts(only_secret=True)
    assert masking.text(WarningNote(f"login {password}")).message == "login ***"
