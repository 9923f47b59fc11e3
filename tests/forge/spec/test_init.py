"""The starter file is valid and documented."""

import pytest

from forge.app.templates import name_that_fits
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


@pytest.mark.parametrize(
    ("services", "length"), [("{web: {}}", 40), (f"{{{'s' * 30}: {{}}}}", 29), ("[", 40)]
)
def test_the_name_leaves_room_for_the_services_of_compose(tmp_path, services, length):
    (tmp_path / "compose.yaml").write_text(f"services: {services}")
    assert name_that_fits("x" * 40, tmp_path / "compose.yaml") == "x" * length
