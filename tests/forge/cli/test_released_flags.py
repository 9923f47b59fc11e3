"""Every command, flag, argument and variable of the last release parses to the same value today."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from forge.cli.main import app
from forge.host.embedded.processes import GRACE_S
from tests.forge.kit.command_tree import commands_of
from tests.kit import release

# Prints [command, argv, variables, parsed values or null if refused] for samples of every parameter.
RECORD = """
import click, json, os
from forge.cli.main import root

def values(kind):
    if hasattr(kind, "min"):
        return [kind.min, kind.min - 1, "2.5", "x", *([kind.max, kind.max + 1] if kind.max else [])]
    return [*getattr(kind, "choices", ()), "x"]

def samples(command):
    required = ["a" for p in command.params if p.required]
    for argv in ([], ["a"], ["a", "b"], ["a", "b", "c"], ["a", "--", "b", "-c"], ["a", "b", "-c", "d"]):
        yield argv, {}
    for option in (p for p in command.params if isinstance(p, click.Option) and p.expose_value):
        for value in [[]] if option.is_flag else [[str(v)] for v in values(option.type)]:
            yield from (([flag, *value, *required], {}) for flag in option.opts)
            if option.envvar:
                yield required, {option.envvar: value[0]}

def walk(command, path):
    for argv, variables in samples(command):
        os.environ.update(variables)
        try:
            found = command.make_context("", list(argv)).params
            parsed = [[p.opts[-1], found[p.name]] for p in command.params if p.expose_value]
        except click.UsageError:
            parsed = None
        for name in variables:
            del os.environ[name]
        if argv or not isinstance(command, click.Group):
            yield " ".join(path), argv, variables, parsed
    for name in command.list_commands(None) if isinstance(command, click.Group) else ():
        yield from walk(command.get_command(None, name), (*path, name))

print(json.dumps(list(walk(root, ())), default=str))
"""
LATE_DEFAULTS = {"--output": "text", "--lock-timeout": 300.0}
"""The release applied these after parsing."""


def test_released_command_lines_parse_the_same() -> None:
    samples = json.loads(subprocess.check_output([sys.executable, "-c", RECORD], cwd=release.source("0.1.0")))
    assert len({name for name, *_ in samples}) == 41
    commands = commands_of(app)
    for name, argv, variables, released in samples:
        command = commands[name]
        with pytest.MonkeyPatch.context() as patch:
            for variable, value in variables.items():
                patch.setenv(variable, value)
            if released is None and name in ("up", "down") and argv[:1] == ["a"]:
                continue  # they take services now
            if released is None:
                with pytest.raises(check=lambda error: getattr(error, "exit_code", None) == 2):
                    command.make_context("", list(argv))
                continue
            found = json.loads(json.dumps(command.make_context("", list(argv)).params, default=str))
        options = {flag: found.get(p.name) for p in command.params for flag in p.opts}
        if name == "service stop" and options["--grace"] is None:
            options["--grace"] = GRACE_S  # now applied after parsing, unless the service has its own
        arguments = (found[p.name] for p in command.params if p.param_type_name == "argument")
        for flag, value in released:
            if flag.startswith("-"):
                assert options[flag] == (LATE_DEFAULTS.get(flag) if value is None else value), (name, argv)
            else:
                assert (next(arguments) or None) == (value or None), (name, argv)
