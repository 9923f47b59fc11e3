"""Keep the errors of the last `up` in the state directory, where `export logs` finds them."""

from contextlib import suppress

from forge.app.lab import DIRECTORY, LocatedLab
from forge.errors import ForgeError
from forge.host.files import LabFiles
from forge.plan.reports.run import RunOutcome

_FILE = "logs/up.failed.log"


def save_failures(lab: LocatedLab, outcome: RunOutcome) -> None:
    """Write the run's errors, which are masked already. A complete run deletes those of an earlier one."""
    lines = []
    for key, error in outcome.failed.items():
        lines += [
            f"{key}: {error.code} {error.what}",
            f"why: {error.why}",
            f"hint: {error.hint}",
            *error.detail,
            "",
        ]
    # The run's own result matters more than this copy of it.
    with suppress(ForgeError, OSError):
        if lines:
            _write(lab, _FILE, "\n".join(lines))
        elif outcome.is_complete:
            (lab.state_dir / _FILE).unlink(missing_ok=True)


def save_tool_output(lab: LocatedLab, name: str, text: str) -> str:
    """Save a failed tool's masked output. Return the end of a hint: the file's path, or why there is none."""
    path = f"logs/{name}.failed.log"
    try:
        _write(lab, path, text)
    except ForgeError as error:
        return f"; the whole output could not be saved: {error.why}"
    return f"; the whole output is in {lab.state_dir / path}"


def _write(lab: LocatedLab, path: str, text: str) -> None:
    LabFiles(lab.root, lab.state_dir).write(f"{DIRECTORY}/{path}", text.encode(errors="replace"), 0o600)
