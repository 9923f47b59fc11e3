"""A tool's error may quote a secret anywhere."""

from forge.errors import OperationFailed
from tests.forge.kit.fake_lab import FakeLab, file

QUOTE = "login hunter22"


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
