"""Generate a forge.yaml from a Procfile and its `.env`, for `config init`."""

from collections.abc import Callable

from forge.app.lab import LocatedLab
from forge.errors import UsageError
from forge.host import git_files
from forge.host.files import LabFiles
from forge.spec.init import procfile_starter
from forge.spec.procfile import (
    DEFAULT_PORT,
    ENV_FILE,
    PROCFILE,
    PROCFILES,
    is_application,
    order_note,
    procfile_lines,
    procfile_services,
)
from forge.spec.reuse.errors import ReuseError
from forge.spec.reuse.procfiles import procfile_document
from forge.stack.order.service_env import read_text


def find_procfile(lab: LocatedLab, note: Callable[[str], None] = lambda _: None) -> str | None:
    found = [file for file in PROCFILES if (lab.root / file).is_file()]
    if len(found) > 1:
        note(f"reading {found[0]}, and not {found[1]}; to choose that one, add `-c {found[1]}`")
    return found[0] if found else None


def lab_from_procfile(
    lab: LocatedLab, file: str = PROCFILE, note: Callable[[str], None] = lambda _: None
) -> str:
    """Check the Procfile, and return the text of a forge.yaml that includes it. Raises ForgeError."""
    files = LabFiles(lab.root, lab.state_dir)
    text = read_text(file, files)
    env_text = None
    # `.env` may also be the directory of a Python virtual environment.
    if (lab.root / ENV_FILE).is_file():
        env_text = read_text(ENV_FILE, files)
    try:
        procfile_document(file, text, env_text)
    except ReuseError as error:
        what = f"{error.span.file}:{error.span.line}: {error.message}"
        raise UsageError(error.code, what, hint=error.help, changed=False) from None
    commands = {service: line.command for service, line in procfile_lines(text, file).items()}
    if order := order_note(procfile_services(commands, DEFAULT_PORT, None)):
        note(order)
    # In a subfolder of a repository, "." would hide the edits of `../shared`.
    is_whole_project = git_files.repository_of(lab.root) in (None, lab.root.resolve())
    return procfile_starter(file, list(filter(is_application, commands)) if is_whole_project else ())
