"""Fixtures shared by the gateway tests."""

from __future__ import annotations

import pytest

from tests.edge.kit.two_hops import TwoHops


@pytest.fixture
def hops(tmp_path):
    """Enter it in the test: a gateway's task groups must end in the task that started them."""
    return TwoHops(tmp_path)
