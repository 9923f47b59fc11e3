"""Exit codes, including their precedence when two errors coincide."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.state.lock import locked
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import Forge

pytestmark = pytest.mark.slow


FILE = (
    "apiVersion: forge.praxis.dev/v1alpha1\nkind: Environment\nmetadata: {name: codes}\n"
    "spec:\n  runtime: {provider: embedded}\n  images: [{name: 'app:1', process: []}]\n"
    "  services: [{name: one, image: 'app:1', args: [sleep, '600']}]\n"
)


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Forge]:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    (tmp_path / "forge.yaml").write_text(FILE)
    forge = ForkedForge(tmp_path)
    yield forge
    forge("down", check=None)


def test_status_with_an_invalid_config_shows_running_services_and_reports_the_config(lab: Forge) -> None:
    lab("up")
    (lab.folder / "forge.yaml").write_text(FILE.replace("image: 'app:1'", "imgae: 'app:1'"))
    shown = lab("status", check=2)
    assert "imgae" in shown.stderr
    assert "running" in shown.stdout
    assert "All is as" not in shown.stdout
    assert not lab.data("status", check=2)["ok"]


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_during_the_lock_wait_is_reported_as_an_interruption(
    lab: Forge, number: signal.Signals
) -> None:
    holding = locked(lab.folder / ".forge", "codes", "another", timeout_s=0, on_wait=lambda _: None)
    with holding, lab.running("up") as process:
        assert process.stderr is not None
        while "waiting for the lock" not in process.stderr.readline():
            assert process.poll() is None
        process.send_signal(number)
        assert process.wait(30) == 128 + number
