"""The starter file is valid and documented."""

import re

import pytest

from forge.app.templates import with_ignored_edits
from forge.spec.compose.project import Project, derived_name
from forge.spec.files import FolderFiles
from forge.spec.init import name_from, procfile_starter, starter
from forge.spec.procfile import name_of_folder
from tests.forge.kit.compose import write_files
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


@pytest.mark.parametrize(
    ("line", "ignored"),
    [
        ("web: python3 app.py", ["/tests", "/test_*.py", "/README.md"]),
        ("mock: python3 tests/fake.py", ["/test_*.py", "/README.md"]),
        ("docs: serve README.md test_a.py", ["/tests"]),
    ],
)
def test_a_new_file_ignores_the_tests_and_the_readme_unless_a_service_names_them(tmp_path, line, ignored):
    write_files(tmp_path, {"Procfile": line, "tests/fake.py": "", "test_a.py": "", "README.md": ""})
    text = with_ignored_edits(procfile_starter("Procfile"), tmp_path, ["Procfile"])
    assert list(load_text(text, files=FolderFiles(tmp_path)).environment.spec.ignore_edits) == ignored


def test_long_folders_that_differ_at_the_end_give_different_names():
    names = {name_of_folder(f"shop-{'feature-' * 9}{end}") for end in "ab"} | {name_of_folder("\u00e4")}
    assert len(names) == 3
    assert all(re.fullmatch("[a-z0-9][a-z0-9-]{0,31}", name) for name in names)
