"""What lies in a folder that this user may not enter is not taken for deleted."""

import os
from contextlib import contextmanager

import pytest

from edge.money.storage.usage_file import UsageFileError, read_totals
from forge.state.location import is_gone

NOBODY = 65534


@contextmanager
def closed(folder):
    user = os.geteuid()
    folder.chmod(0)
    os.seteuid(user or NOBODY)
    try:
        yield
    finally:
        os.seteuid(user)
        folder.chmod(0o700)


def test_a_lab_is_gone_only_if_that_is_certain(tmp_path):
    lab = tmp_path / "lab"
    assert is_gone(lab)
    lab.mkdir()
    assert not is_gone(lab)
    with closed(tmp_path):
        assert not is_gone(lab)


def test_books_that_cannot_be_read_are_not_empty(tmp_path):
    assert read_totals(tmp_path / "usage.db") == {}
    with closed(tmp_path), pytest.raises(UsageFileError, match="Permission denied"):
        read_totals(tmp_path / "usage.db")
