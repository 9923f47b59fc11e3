"""A warning is known by its type, so a note that only looks like one would be lost under `--quiet`."""

import copy
import logging
import re
from pathlib import Path

import pytest

import forge
from forge.notes import WarningNote, note_of


def test_no_module_writes_or_tests_the_prefix_itself():
    found = []
    for file in Path(forge.__file__).parent.rglob("*.py"):
        text = file.read_text("utf-8")
        if '"warning: ' in text or re.search(r'startswith\(.*"warning', text):
            found.append(file.name)
    assert found == ["notes.py"]


def test_a_copy_has_the_prefix_once():
    assert copy.deepcopy(WarningNote("the disk is full")) == "warning: the disk is full"


@pytest.mark.parametrize("logged", [WarningNote("the disk is full"), "the disk is full"])
def test_a_log_record_gives_its_note_back(logged):
    record = logging.makeLogRecord({"msg": "%s", "args": (logged,)})
    assert note_of(record).message == "the disk is full"
