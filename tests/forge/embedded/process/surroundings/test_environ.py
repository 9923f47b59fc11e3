"""A process inherits what it needs to run, and no secret of the caller's shell."""

import shutil
from pathlib import Path

import pytest

from forge.embedded.process.surroundings import environ


def test_only_essential_variables_are_inherited() -> None:
    outer = {
        "PATH": "/usr/bin",
        "HOME": "/home/u",
        "LC_TIME": "C",
        "TZ": "UTC",
        "AWS_SECRET_ACCESS_KEY": "x",
        "HTTP_PROXY": "http://proxy",
        "PYTHONPATH": "/src",
        "PRAXIS_FORGE_ID": "lab/web/1",
    }
    assert environ.base(outer, "/venv/bin") == {
        "PATH": "/venv/bin:/usr/bin",
        "HOME": "/home/u",
        "LC_TIME": "C",
        "TZ": "UTC",
        "PYTHONUNBUFFERED": "1",
    }


def test_a_nested_supervisor_gets_the_same_environment() -> None:
    outer = environ.base({"PATH": "/usr/bin"}, "/venv/bin")
    assert environ.base(outer, "/venv/bin") == outer


def test_an_unset_path_gets_the_default() -> None:
    assert environ.base({}, "/venv/bin")["PATH"].startswith("/venv/bin:/usr/local/sbin:")


def install(prefix: Path, *commands: str) -> Path:
    (prefix / "bin").mkdir(parents=True)
    for name in commands:
        (prefix / "bin" / name).touch(0o755)
    return prefix / "bin"


@pytest.mark.parametrize(
    "sign", ["pipx_metadata.json", "uv-receipt.toml", "a link", "later on PATH", "another is active"]
)
def test_an_installation_apart_gives_its_commands_and_not_its_python(tmp_path: Path, sign: str) -> None:
    forges = install(tmp_path / "tool", "python", "python3", "praxis-forge", "praxis-edge")
    users = install(tmp_path / "project", "python3", "praxis-edge")
    outer = {"PATH": str(users), "HOME": str(tmp_path)}
    if sign == "a link":
        (users / "praxis-forge").symlink_to(forges / "praxis-forge")
    elif sign == "later on PATH":
        outer["PATH"] += f":{forges}"
    elif sign == "another is active":
        outer["VIRTUAL_ENV"] = str(users.parent)
    else:
        (forges.parent / sign).touch()
    inner = environ.base(outer, str(forges))
    found = [shutil.which(name, path=inner["PATH"]) for name in ("python3", "praxis-edge", "python")]
    assert [Path(program).resolve().parent for program in found] == [users, forges, forges]
    assert environ.base(inner, str(forges)) == inner
