"""A sweep checks its targets before it starts or restarts anything."""

import subprocess

import pytest

from tests.forge.kit.runtime_labs import running_lab, write_lab

pytestmark = pytest.mark.slow


def test_a_mistyped_target_leaves_the_lab_running(request, tmp_path):
    write_lab(tmp_path, services=[{"name": "cache", "command": "sleep 600"}])
    with running_lab(request, "embedded", tmp_path, None) as lab:
        before = [row.live.pid for row in lab.status().rows]
        sweep = lab.command("fault", "sweep", "--command", "true", "cahce")
        done = subprocess.run(sweep, capture_output=True, text=True, check=False)
        assert "'cahce' matches no fault" in done.stderr
        assert [row.live.pid for row in lab.status().rows] == before
