"""`config init` beside a Procfile: read it and its `.env`."""

from __future__ import annotations

import re
from collections.abc import Callable

from forge.app.lab import Lab
from forge.errors import UsageError
from forge.host.files import LabFiles
from forge.spec.init import procfile_starter
from forge.spec.procfile import DEFAULT_PORT, ENV_FILE, PROCFILE, PROCFILES, order_note, procfile_services
from forge.stack.service_env import read_env_file, read_text


def find_procfile(lab: Lab, note: Callable[[str], None] = lambda _: None) -> str | None:
    found = [file for file in PROCFILES if (lab.root / file).is_file()]
    if len(found) > 1:
        note(f"reading {found[0]}, and not {found[1]}; to choose that one, add `-c {found[1]}`")
    return found[0] if found else None


def lab_from_procfile(
    lab: Lab, name: str, file: str = PROCFILE, note: Callable[[str], None] = lambda _: None
) -> str:
    """Return the text of forge.yaml. Of the values in `.env`, it holds only PORT. Raises ForgeError."""
    files = LabFiles(lab.root, lab.state_dir)
    has_env_file = (lab.root / ENV_FILE).is_file()  # a virtual environment may have that name
    env = dict(read_env_file(ENV_FILE, files)) if has_env_file else {}
    port = env.get("PORT") or str(DEFAULT_PORT)
    if not re.fullmatch("[0-9]{1,5}", port):
        hint = f"write a number, such as PORT={DEFAULT_PORT}"
        raise UsageError("FG0104", f"PORT in {ENV_FILE} is not a port", hint=hint, changed=False)
    services = procfile_services(read_text(file, files), file, int(port), has_env_file=has_env_file)
    if order := order_note(services):
        note(order)
    return procfile_starter(name, services)
