"""KIND works on a kernel as users have it, with cgroup v2."""

import pytest

from tests.real.test_stock_kernel import passes_in_the_guest

pytestmark = [pytest.mark.kind, pytest.mark.long]


def test_a_kind_cluster(tmp_path):
    passes_in_the_guest(["tests/real/kind_on_cgroup_v2.py"], tmp_path, 8)
