"""An observation that began before forge.yaml was loaded counts only if it asked for the same resources."""

import os
import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest

from forge.app.observed import EarlyObservation
from forge.plan.values import Key, Owner
from tests.kit.eventually import eventually

WEB, DB = Key("service", "web"), Key("service", "db")


@pytest.mark.parametrize(
    ("wanted", "calls"),
    [({WEB: "lab-web"}, 1), ({WEB: "renamed"}, 2), ({WEB: "lab-web", DB: "lab-db"}, 2)],
)
def test_the_host_is_asked_again_only_for_other_names(wanted, calls):
    asked = []

    def observe(_, names):
        asked.append(names)
        return names

    owner = Owner("lab", "1")
    early = EarlyObservation(SimpleNamespace(observe=observe), owner, {WEB: SimpleNamespace(name="lab-web")})
    assert early.observe(owner, wanted) == wanted
    assert len(asked) == calls


_HANGING_CLIENT = """#!/bin/sh
case "$1 $2" in
    "volume inspect" | "container ls") cat; echo $$ > hanging; exec sleep 300 ;;
esac
"""
_EXIT_WHILE_OBSERVING = """
from pathlib import Path
from types import SimpleNamespace
from forge.app.lab import open_host
from forge.app.observed import EarlyObservation
from forge.plan.values import Key, Owner

hanging = open("hanging", "r+b", buffering=0)
recorded = {Key("volume", name): SimpleNamespace(name=name) for name in "ab"}
EarlyObservation(open_host("docker", Path.cwd()), Owner("lab", "1"), recorded)
print(int(hanging.readline()), int(hanging.readline()))
"""


@pytest.mark.slow
def test_a_hung_engine_does_not_delay_the_exit_of_a_command_that_has_failed(tmp_path):
    (tmp_path / "docker").write_text(_HANGING_CLIENT)
    (tmp_path / "docker").chmod(0o755)
    os.mkfifo(tmp_path / "hanging")
    env = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DOCKER_HOST": f"unix://{tmp_path}/none"}
    argv = [sys.executable, "-c", _EXIT_WHILE_OBSERVING]
    clients = subprocess.check_output(argv, cwd=tmp_path, env=env, timeout=50).split()
    assert len(clients) == 2
    eventually(lambda: all(_has_ended(int(pid)) for pid in clients))


def _has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
