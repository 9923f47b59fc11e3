"""Spell out the `up` that repeats the user's command, for an error that tells them to add a flag to it."""

import shlex

from forge.app.lab import LocatedLab
from forge.app.run_options import DEFAULTS, RunOptions
from forge.spec.compose.choice import as_arguments
from forge.spec.load import Loaded
from forge.state.overrides import read_overrides


def up_command(lab: LocatedLab, loaded: Loaded, request: RunOptions | None) -> str:
    """Return the `up` command with the inputs and Compose flags of this one.

    *request* adds the services and options of an `up`, and is None for any other command. The value of an
    input may be secret, so it is shown only with `secret: false`. The console adds the flags that select the
    lab.
    """
    words = ["praxis-forge", "up", *as_arguments(lab.options.compose)]
    remembered = read_overrides(lab.state_dir).inputs
    public = {entry.name for entry in loaded.environment.spec.inputs if entry.secret is False}
    for name, value in lab.options.inputs:
        if value == remembered.get(name):
            continue
        if value is None:
            words += ["--set", f"{name}-"]
        else:
            words += ["--set", f"{name}={value if name in public else '...'}"]
    if request is not None:
        words += [*lab.named, *_flags(request)]
    return shlex.join(words)


def _flags(request: RunOptions) -> list[str]:
    switches = {
        "--no-deps": not request.reach.with_dependencies,
        "--no-build": not request.builds,
        "--rebuild": request.rebuild,
        "--wait": request.wait,
        "--watch": request.reload,
        "--take-over": request.takes_over,
    }
    flags = [flag for flag, is_given in switches.items() if is_given]
    for key in request.replace:
        flags += ["--replace", key]
    if request.timeout_s != DEFAULTS.timeout_s:
        flags += ["--timeout", f"{request.timeout_s:g}"]
    return flags
