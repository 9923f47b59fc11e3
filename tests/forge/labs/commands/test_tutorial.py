"""The tutorial's files and commands work as written, on a free port."""

import os
import re
import sys
from pathlib import Path

import pytest

from tests.kit.guides import blocks, shell
from tests.kit.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.long]

PAGE = "docs/guides/forge/tutorial.md"
SERVER, TEST = blocks(PAGE, "python")
PROCESSES, CLUSTERS = blocks(PAGE, "yaml")
START, KILL, SWEEP, PASS, FAIL, REMOVE, TOUR_OF_CLUSTERS = blocks(PAGE, "sh")
SWEEP_OUTPUT, _ = blocks(PAGE, "text")


class Reader:
    """Someone who saves the page's files in an empty folder, and pastes its commands."""

    def __init__(self, home):
        self.folder = home / "tutorial"
        self.folder.mkdir()
        self.port = free_port()
        self.env = {
            "HOME": str(home),
            "TMPDIR": str(home),
            "PATH": f"{Path(sys.executable).parent}:{os.defpath}",
            "FORGE_RUNTIME": "embedded",
        }

    def with_free_port(self, text):
        return re.sub(r"(127\.0\.0\.1:)8080", rf"\g<1>{self.port}", text)

    def save(self, name, text):
        (self.folder / name).write_text(self.with_free_port(text))

    def run(self, script):
        return shell(self.with_free_port(script), cwd=self.folder, env=self.env)


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    reader.run(REMOVE)


def results(output):
    return re.findall(r"(?m)^(kill:\w+) +([a-z ]+?)  ", output)


def test_three_processes_a_fault_a_sweep_and_a_test(reader):
    reader.save("server.py", SERVER)
    reader.save("forge.yaml", PROCESSES)
    assert reader.run(START).endswith("\nprimary")
    assert "\nstandby" in reader.run(KILL)

    swept = reader.run(f"{SWEEP.strip()} || echo exited with $?")
    assert results(swept) == results(SWEEP_OUTPUT) != []
    assert "exited with 6" in swept

    reader.save("test_failover.py", TEST)
    assert "1 passed" in reader.run(PASS)
    assert "1 failed" in reader.run(FAIL)


def test_two_clusters(reader):
    reader.save("server.py", SERVER)
    reader.save("forge.yaml", CLUSTERS)
    assert "200 OK" in reader.run(TOUR_OF_CLUSTERS)
