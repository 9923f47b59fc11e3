"""Fixtures shared by the gateway tests."""

import time

import pytest

from tests.edge.kit.two_hops import TwoHops


@pytest.fixture
def hops(tmp_path):
    """Enter it in the test: a gateway's task groups must end in the task that started them."""
    return TwoHops(tmp_path)


@pytest.fixture
def start_of_day(monkeypatch):
    """Set `time.time` back to 00:00 UTC, so that no quota window of whole days ends during the test."""
    real_time = time.time
    since_midnight_s = int(real_time()) % 86_400
    monkeypatch.setattr(time, "time", lambda: real_time() - since_midnight_s)
