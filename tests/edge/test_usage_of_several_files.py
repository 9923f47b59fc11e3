"""`praxis-edge usage` sums the files of several gateways."""

import json
import subprocess
import sys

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


@pytest.mark.parametrize("count", [1, 2])
def test_the_spellings_of_an_address_are_one_person(tmp_path, capfd, count):
    names = ["Ann@example.com", "Bob", "ann@example.com", "bob"]
    paths = [tmp_path / f"{number}.db" for number in range(count)]
    for at, name in enumerate(names):
        add_usage(
            paths[at // 2 % count], {UsageKey(f"2027-01-0{at + 1}", name, "", "m", True): Amounts(1, usd=1.0)}
        )
    found = rows(capfd, "--usage-file", *map(str, paths))
    assert [(row["tenant"], row["usd"]) for row in found] == [("Bob", 1), ("ann@example.com", 2), ("bob", 1)]


def test_a_missing_file_gives_no_partial_sum(files, capfd):
    assert main(["usage", "--usage-file", files[0], f"{files[1]}.absent"]) == 1
    printed = capfd.readouterr()
    assert (printed.out, "does not exist" in printed.err) == ("", True)


@pytest.mark.parametrize("count", [1, 2])
def test_a_long_report_has_each_row_once(tmp_path, capfd, count):
    days = [f"2026-{month:02}-{day:02}" for month in (1, 3, 12) for day in (1, 15, 31)]
    tenants = [f"t{number:03}" for number in range(300)]
    keys = [UsageKey(day, name, "k", "m", paid) for day in days for name in tenants for paid in (False, True)]
    flags = ["--daily", "--since", "2026-01-15", "--until", "2026-12-15"]
    for number in range(count):
        add_usage(tmp_path / f"{number}.db", {key: Amounts(1, 10) for key in keys[number::count]})
        flags += ["--usage-file", str(tmp_path / f"{number}.db")]
    assert main(["usage", "--json", *flags]) == 0
    found = json.loads(capfd.readouterr().out)["usage"]
    wanted = [(day, name) for day in days[1:-1] for name in tenants]
    assert [(row["day"], row["tenant"]) for row in found] == wanted
    assert {(row["input_tokens"], row["paid_input_tokens"]) for row in found} == {(20, 10)}
    assert main(["usage", *flags]) == 0
    lines = capfd.readouterr().out.splitlines()
    assert [tuple(line.split()[:2]) for line in lines[1:-1]] == wanted
    assert lines[-1].split()[:5] == ["TOTAL", "-", "-", "-", str(2 * len(wanted))]
    assert len(set(map(len, lines))) == 1


@pytest.mark.slow
@pytest.mark.parametrize("form", [[], ["--json"]], ids=["table", "json"])
def test_a_report_that_waits_for_its_pager_lets_the_log_be_emptied(tmp_path, form):
    file = tmp_path / "usage.db"
    add_usage(file, {UsageKey("2026-01-01", f"t{n}", "k", "m", False): Amounts(1) for n in range(3000)})
    argv = [sys.executable, "-m", "edge", "usage", "--daily", *form, "--usage-file", file]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as report:
        assert report.stdout.read(1)
        add_usage(file, {UsageKey("2026-01-02", "t", "k", "m", False): Amounts(1)})
        assert (tmp_path / "usage.db-wal").stat().st_size == 0


@pytest.mark.parametrize(("flags", "is_noted"), [([], True), (["--json"], False)])
def test_only_a_table_comes_with_a_note_that_nothing_was_saved(tmp_path, capfd, flags, is_noted):
    (tmp_path / "praxis.yaml").write_text("models: [{name: m, servers: ['http://127.0.0.1:1']}]")
    assert main(["usage", "-c", str(tmp_path / "praxis.yaml"), *flags]) == 0
    assert ("No usage has been saved" in capfd.readouterr().err) is is_noted
