"""Verdicts on a Compose project, also without the engine's /proc, and a sweep beside its faults by hand."""

import subprocess
import sys

import pytest

from tests.forge.kit.compose import BOX, write_files
from tests.forge.kit.sweeps import sweep_rows

pytestmark = pytest.mark.docker

DESKTOP = ("unshare", "--pid", "--fork", "--mount-proc")
"""Forge then cannot see the containers' processes, as on Docker Desktop."""
EXITS = f"""
x-box: &box {{image: {BOX}, stop_signal: SIGTERM, volumes: ["./src:/src:ro"]}}
services:
  db:
    <<: *box
    command: sh -c '. /src/db; trap "exit 0" TERM; busybox httpd -f -p 6379 & wait'
  migrate:
    <<: *box
    command: sh -c '. /src/migrate; trap "exit 0" TERM; sleep 600 & wait'
"""
SHOP = f"""
x-box: &box {{image: {BOX}, stop_signal: SIGKILL, volumes: ["data:/data"]}}
services:
  db:
    <<: *box
    command: sh -c 'echo db >>/data/starts; exec busybox httpd -f -p 5432'
  seed:
    <<: *box
    command: sh -c 'echo seed >>/data/starts; echo seeded >/data/rows'
  web:
    <<: *box
    command: sh -c 'echo web >>/data/starts; echo flushed >/data/rows; exec busybox httpd -f -p 80 -h /data'
    ports: ["127.0.0.1::80"]
    depends_on: [db, seed]
volumes: {{data: {{}}}}
"""
QUICK = ("--hold=500ms", "--rest=200ms", "--recovery=3s", "--request-timeout=20s", "--expect=web")


@pytest.mark.needs("unshare")
@pytest.mark.parametrize(
    "prefix", [DESKTOP, pytest.param((), marks=pytest.mark.long)], ids=["desktop", "linux"]
)
def test_a_plain_up_tolerates_a_failed_repeat_but_no_dead_server(lab, prefix):
    def exit_code(*arguments):
        argv = [*prefix, sys.executable, "-m", "forge", *arguments]
        return subprocess.run(argv, cwd=lab.folder, env=lab.environ, check=False).returncode

    def end_and_break(name):
        lab.docker("stop", f"{lab.folder.name}-{name}")
        write_files(lab.folder, {f"src/{name}": "exit 1"})

    write_files(lab.folder, {"compose.yaml": EXITS, "src/db": "", "src/migrate": ""})
    assert exit_code("up", "--wait") == 0
    end_and_break("migrate")
    assert [exit_code("up", "--wait"), exit_code("up"), exit_code("status")] == [6, 0, 6]
    end_and_break("db")
    assert exit_code("up") == 6


@pytest.mark.parametrize(
    ("faults", "rows"),
    [
        (["pause:web", "kill:db"], "mine"),
        pytest.param(["pause:db", "kill:web", "kill:db"], "flushed", marks=pytest.mark.long),
    ],
)
def test_a_sweep_starts_and_keeps_what_its_faults_by_hand_do(lab, faults, rows):
    def by_hand():
        for fault in faults:
            lab("fault", *fault.split(":"))
            lab("fault", "restore", "--all")

    def left_by(action):
        lab.shell("db", "echo mine >/data/rows; : >/data/starts")
        action()
        return lab.shell("db", "cat /data/rows /data/starts").split()

    write_files(lab.folder, {"compose.yaml": SHOP})
    lab("up")
    expected = left_by(by_hand)
    assert expected[0] == rows
    assert left_by(lambda: sweep_rows(lab, *QUICK, "--url=http://web/rows", *faults)) == expected


@pytest.mark.long
def test_a_sweep_of_a_copy_neither_asks_the_original_nor_opens_its_data(lab):
    write_files(lab.folder, {"compose.yaml": SHOP})
    lab("up")
    url = f"http://{lab('service', 'port', 'web').stdout.strip()}/rows"
    copy = f"--name={lab.folder.name}-copy"
    try:
        for request in (f"--url={url}", f"--command=curl {url}"):
            assert "FG0942" in lab("fault", "sweep", copy, request, check=6).stderr
        write_files(lab.folder, {"compose.yaml": SHOP.replace("data:/", "./data:/"), "data/rows": ""})
        lab("up")
        assert "FG0843" in lab("up", copy, check=2).stderr
    finally:
        lab("down", copy)
