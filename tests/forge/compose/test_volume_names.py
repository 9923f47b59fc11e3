"""Volume names that come from variables, under Forge and under Compose: no command sees another name's data."""

import random
import subprocess
from dataclasses import replace

import pytest

from tests.forge.kit.compose import BOX, write_files
from tests.forge.kit.released_forge import run_released

pytestmark = pytest.mark.docker

APPEND = ("run", "--rm", "db", "sh", "-c", "echo $STAGE >>/data/rows; cat /data/rows")
SOURCES = ("shell", ".env", "--env-file", "--set")


@pytest.fixture
def lab(lab):
    compose = f"""
services:
  db: {{image: "{BOX}", volumes: ["data:/data"], environment: {{STAGE: "${{STAGE}}"}}}}
volumes:
  data: {{name: "{lab.folder.name}-${{STAGE}}"}}
"""
    write_files(lab.folder, {"compose.yaml": compose, ".env": "STAGE=dev\n"})
    yield lab
    lab("down", "--name", f"{lab.folder.name}-second")


def play(lab, source, stage, *command):
    """Run a command under both tools, with STAGE from that source. Returns what Forge and Compose answered."""
    write_files(lab.folder, {".env": f"STAGE={stage if source == '.env' else 'dev'}\n"})
    write_files(lab.folder, {"other.env": f"STAGE={stage}\n"})
    flags = ["--env-file=other.env"] if source == "--env-file" else []
    in_shell = replace(lab, env={**lab.env, "STAGE": stage})
    if source == "--set":
        ours = lab(f"--set=STAGE={stage}", *command, check=None)
    else:  # an earlier --set would win over the other sources
        ours = (in_shell if source == "shell" else lab)("--set=STAGE-", *flags, *command, check=None)
    if "FG0961" in ours.stderr:
        return ours, None
    environ = in_shell.environ if source in ("shell", "--set") else lab.environ
    argv = ["docker", "compose", *flags, *command]
    theirs = subprocess.run(
        argv, cwd=lab.folder, env=environ, input="", capture_output=True, text=True, check=True
    )
    return ours, theirs


def assert_same_or_refused(lab, source, stage):
    ours, theirs = play(lab, source, stage, *APPEND)
    if theirs is None:
        assert (ours.returncode, ours.stdout) == (2, "")
    else:
        assert (ours.returncode, ours.stdout) == (0, theirs.stdout), ours.stderr
    return theirs is not None


def test_a_second_name_from_the_shell_is_refused_and_a_second_lab_serves_it(lab):
    assert assert_same_or_refused(lab, ".env", "dev")
    assert not assert_same_or_refused(lab, "shell", "test")
    in_test = replace(lab, env={**lab.env, "STAGE": "test"})
    assert in_test("--name", f"{lab.folder.name}-second", *APPEND).stdout == "test\n"


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_a_command_sees_the_data_that_it_would_under_compose_or_is_refused(lab, seed):
    rng = random.Random(seed)
    assert assert_same_or_refused(lab, ".env", "dev")
    for source in rng.sample(SOURCES * 2, 6):
        stage = rng.choice(["dev", "test"])
        is_served = assert_same_or_refused(lab, source, stage)
        assert is_served == (stage == "dev" or source == "--env-file")
        if rng.random() < 0.4:
            lab("down")
    play(lab, ".env", "dev", "down", "-v")
    assert assert_same_or_refused(lab, "shell", "prod")


@pytest.mark.long
def test_the_volumes_of_a_lab_of_0_9_0_are_found_and_keep_their_names(lab):
    write_files(lab.folder, {"other.env": "STAGE=test\n"})
    for flags in ([], [f"--env-file={lab.folder}/other.env"]):
        run_released(lab, "0.9.0", *flags, *APPEND)
        lab.docker("compose", *flags, *APPEND)
    run_released(lab, "0.9.0", "down")
    assert not assert_same_or_refused(lab, "shell", "test")
    assert assert_same_or_refused(lab, "--env-file", "test")
    assert assert_same_or_refused(lab, ".env", "dev")


@pytest.mark.long
@pytest.mark.parametrize(("version", "stages"), [("0.8.0", ["dev"]), ("0.9.0", ["dev", "test"])])
def test_a_released_volume_with_several_names_or_none_stays_shared_and_is_spared(lab, version, stages):
    for stage in stages:
        run_released(replace(lab, env={**lab.env, "STAGE": stage}), version, "up")
    lab.shell("db", "echo old >/data/rows")
    done = lab(*APPEND)
    assert done.stdout == "old\ndev\n"
    assert "stays shared" in done.stderr
    assert "keeping volume/data" in lab("down", "-v").stderr
