"""`praxis-edge usage` sums the files of several gateways."""

import json

import pytest

from edge.main import main
from edge.money.storage.usage_file import Amounts, UsageKey
from tests.edge.kit.usage_files import add_usage


@pytest.fixture
def files(tmp_path):
    """One key paid for one model at two gateways, on different days."""
    east, west = tmp_path / "east.db", tmp_path / "west.db"
    add_usage(east, {UsageKey("2027-01-02", "acme", "k", "m", True): Amounts(1, 10, usd=1.0)})
    add_usage(west, {UsageKey("2027-01-01", "acme", "k", "m", True): Amounts(2, 20, usd=2.0)})
    return str(east), str(west)


def rows(capfd, *flags):
    assert main(["usage", "--json", *flags]) == 0
    return json.loads(capfd.readouterr().out)["usage"]


def test_a_key_has_one_row_and_a_file_counts_once(files, capfd):
    (row,) = rows(capfd, "--usage-file", *files, "--usage-file", files[0].replace("/east", "/./east"))
    assert (row["requests"], row["paid_input_tokens"], row["usd"]) == (3, 30, 3.0)


def test_days_stay_apart_and_in_order(files, capfd):
    found = rows(capfd, "--daily", "--usage-file", *files)
    assert [(row["day"], row["requests"]) for row in found] == [("2027-01-01", 2), ("2027-01-02", 1)]


def test_a_missing_file_gives_no_partial_sum(files, capfd):
    assert main(["usage", "--usage-file", files[0], f"{files[1]}.absent"]) == 1
    printed = capfd.readouterr()
    assert (printed.out, "does not exist" in printed.err) == ("", True)
