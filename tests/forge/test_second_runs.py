"""What the everyday commands print on a lab that is already up, on the embedded runtime."""

import subprocess
import sys

import pytest

from tests.forge.kit.praxis_forge import read_until, watching
from tests.forge.kit.sweeps import embedded_lab
from tests.forge.kit.user_pytest import run_pytest

pytestmark = pytest.mark.slow

WORKER = "echo working; until test -e stop; do sleep 0.1; done; exit 3\n"
TESTS = "def test_one(lab): pass\ndef test_two(lab): pass\n"


def test_followers_see_an_exit_and_a_saved_source_restarts_the_process(tmp_path):
    worker = {"name": "worker", "command": "sh src/worker.sh", "restartOnChange": ["src"]}
    with (
        embedded_lab(tmp_path, {"services": [worker]}, {"src/worker.sh": WORKER}) as forge,
        watching(forge, "up") as watch,
    ):
        read_until(watch.stdout, "working")
        with forge.running("logs", "--follow") as logs:
            read_until(logs.stdout, "working")
            (tmp_path / "stop").touch()
            read_until(logs.stderr, "worker exited with 3")
        read_until(watch.stderr, "worker exited with 3")
        (tmp_path / "src/worker.sh").write_text("echo fixed; exec sleep 600\n")
        read_until(watch.stdout, "fixed")


@pytest.mark.long
def test_pytest_passes_with_one_warning_about_an_edit(tmp_path):
    spec = {"services": [{"name": "worker", "command": "sh worker.sh"}]}
    with embedded_lab(tmp_path, spec, {"worker.sh": WORKER, "test_it.py": TESTS}) as forge:
        for command in ("init", "add ."):
            subprocess.run(["git", *command.split()], cwd=tmp_path, check=True, capture_output=True)
        forge("up")
        (tmp_path / "test_it.py").write_text(f"{TESTS}\n")
        assert "old code" not in run_pytest(forge)[0]
        with (tmp_path / "worker.sh").open("a") as script:
            script.write("# edited\n")
        assert run_pytest(forge)[0].count("worker.sh changed after worker started") == 1
        nested = forge("test", "--", sys.executable, "-m", "pytest")
        assert (nested.stdout + nested.stderr).count("worker.sh changed after worker started") == 1
