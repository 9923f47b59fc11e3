"""What `check_no_lost_writes` advises about a row that the test did not write."""

import pytest

from forge.api import Request, check_no_lost_writes, unique_values


@pytest.mark.parametrize("is_unique", [True, False])
def test_unique_values_are_advised_only_to_a_test_without_them(is_unique):
    value = next(unique_values()) if is_unique else "1"
    finding = check_no_lost_writes([Request(0, 1, input=value)], [value, "by hand"])
    assert finding.verdict == "undecided"
    assert ("unique_values" in finding.reason) != is_unique
