"""A process inherits what it needs to run, and no secret of the caller's shell."""

from __future__ import annotations

from forge.embedded.process import environ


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
