"""What the everyday commands print on a lab that is already up, on the embedded runtime."""

import os
import shutil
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
def test_pytest_stops_on_an_edit_unless_told_to_ignore_it(tmp_path):
    spec = {"ignoreEdits": ["/test_*.py"], "services": [{"name": "worker", "command": "sh worker.sh"}]}
    with embedded_lab(tmp_path, spec, {"worker.sh": WORKER, "test_it.py": TESTS}) as forge:
        for command in ("init", "add ."):
            subprocess.run(["git", *command.split()], cwd=tmp_path, check=True, capture_output=True)
        forge("up")
        (tmp_path / "test_it.py").write_text(f"{TESTS}\n")
        run_pytest(forge)
        with (tmp_path / "worker.sh").open("a") as script:
            script.write("# edited\n")
        refusal = run_pytest(forge, code=1)[0]
        assert "FG0945" in refusal
        assert "passed" not in refusal
        warning = "worker.sh changed after worker started"
        assert run_pytest(forge, "--ignore-edits")[0].count(warning) == 1
        nested = forge("test", "--ignore-edits", "--", sys.executable, "-m", "pytest")
        assert (nested.stdout + nested.stderr).count(warning) == 1


def git(folder, *arguments):
    return subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True, text=True).stdout


@pytest.mark.long
def test_a_sweep_restarts_only_the_old_code_that_it_will_kill(tmp_path):
    spec = {"services": [{"name": "worker", "command": "sh worker.sh"}]}
    with embedded_lab(tmp_path, spec, {"worker.sh": "exec sleep 600\n"}) as forge:

        def sweep(*arguments, check=0):
            timing = ("--hold=200ms", "--rest=200ms", "--command=true", "--report=report")
            return " ".join(forge("fault", "sweep", *timing, *arguments, check=check).stderr.split())

        git(tmp_path, "init")
        forge("up")
        (tmp_path / "worker.sh").write_text("exec sleep 601\n")
        refusal = sweep("pause:worker", check=6)
        assert "FG0945" in refusal
        assert 'restartOnChange: ["."]' in refusal
        assert "restarting worker" not in sweep("kill:worker", "--ignore-edits")
        (tmp_path / "worker.sh").write_text("exec sleep 602\n")
        assert "restarting worker for edited code" in sweep("kill:worker")
        assert "edit" not in sweep("pause:worker")
        assert "report" not in git(tmp_path, "status", "--porcelain")


def test_saved_logs_are_ignored_by_git_and_the_folder_around_them_is_not(tmp_path):
    spec = {"services": [{"name": "worker", "command": "sleep 600"}]}
    with embedded_lab(tmp_path, spec, {"mine/notes.txt": ""}) as forge:
        git(tmp_path, "init")
        forge("test", "--logs=mine", "--", "false", check=1)
        assert len(list((tmp_path / "mine").iterdir())) == 2
        assert (
            git(tmp_path, "status", "--porcelain", "--untracked-files=all", "mine") == "?? mine/notes.txt\n"
        )


def test_a_restore_asks_git_only_if_it_starts_a_process(tmp_path, tmp_path_factory):
    calls = tmp_path_factory.mktemp("bin") / "calls"
    wrapper = calls.with_name("git")
    wrapper.write_text(f'#!/bin/sh\necho "$*" >>{calls}\nexec {shutil.which("git")} "$@"\n')
    wrapper.chmod(0o755)
    with embedded_lab(tmp_path, {"services": [{"name": "worker", "command": "sleep 600"}]}, {}) as forge:
        git(tmp_path, "init")
        forge.env |= {"PATH": f"{wrapper.parent}:{os.environ['PATH']}"}
        forge("up")
        for fault, listings in (("pause", 0), ("kill", 2)):
            calls.write_text("")
            forge("fault", fault, "worker")
            forge("fault", "restore", "--all")
            assert calls.read_text().count(" --stage ") == listings
