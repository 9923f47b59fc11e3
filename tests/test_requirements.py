"""The lock files match pyproject.toml and name no registry. `make lock` rewrites them."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[1]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
DECLARED = {"runtime": PROJECT["dependencies"], "dev": PROJECT["optional-dependencies"]["dev"]}


def pins(lock: str) -> set[tuple[str, str]]:
    found = set()
    for line in (ROOT / "requirements" / f"{lock}.txt").read_text().splitlines():
        assert "://" not in line
        if not line.startswith("#"):
            requirement = Requirement(line)
            (pin,) = requirement.specifier
            assert pin.operator == "=="
            found.add((requirement.name, pin.version))
    return found


@pytest.mark.parametrize("lock", DECLARED)
def test_every_dependency_is_pinned_within_its_range(lock: str) -> None:
    locked = pins(lock)
    for wanted in map(Requirement, DECLARED[lock]):
        versions = [version for name, version in locked if name == canonicalize_name(wanted.name)]
        assert any(version in wanted.specifier for version in versions), f"{wanted}: run `make lock`"


def test_the_tests_run_on_the_versions_that_users_get() -> None:
    assert pins("runtime") <= pins("dev")
