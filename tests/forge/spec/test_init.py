"""The starter file is valid and documented."""

import pytest

from forge.spec.compose.project import Project, derived_name
from forge.spec.init import name_from, starter
from tests.forge.spec.reading import load_text


def test_the_starter_is_valid_and_has_two_services() -> None:
    loaded = load_text(starter("my-lab"))
    assert loaded.warnings == ()
    spec = loaded.environment.spec
    assert (loaded.environment.metadata.name, [s.name for s in spec.services]) == ("my-lab", ["api", "web"])
    assert [p.bind_address for s in spec.services for p in s.ports] == ["127.0.0.1", "127.0.0.1"]


def test_the_starter_runs_without_an_engine() -> None:
    spec = load_text(starter()).environment.spec
    assert {s.image for s in spec.services} == {i.name for i in spec.images if i.process is not None}


def test_the_starter_explains_itself() -> None:
    assert starter().count("#") > 10
    assert "@NAME@" not in starter()


@pytest.mark.parametrize(
    ("folder", "name"),
    [
        ("my lab", "my-lab"),
        ("Grid_Edge.v2", "grid-edge-v2"),
        ("---", "lab"),
        ("", "lab"),
        ("ü", "lab"),
        ("x" * 90, "x" * 40),
        ("a" * 39 + "-b", "a" * 39),
        ("2026", "2026"),
        ("12e4567", "12e4567"),
        ("null", "null"),
    ],
)
def test_the_lab_name_derives_from_the_directory(folder: str, name: str) -> None:
    assert name_from(folder) == name
    assert load_text(starter(name_from(folder))).environment.metadata.name == name


@pytest.mark.parametrize("service", ["web", "s" * 40])
def test_a_name_from_compose_leaves_room_for_its_services_and_stays_distinct(service):
    projects = ["My_Shop", *(f"{'shop-' * 8}{branch}" for branch in ("a", "b"))]
    names = [derived_name(Project({"name": name, "services": {service: {}}}, "", "")) for name in projects]
    assert (names[0], len(set(names))) == ("my-shop-lab", 3)
    assert max(len(f"{name}-{service}-99") for name in names) <= 63
