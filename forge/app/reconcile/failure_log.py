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
            text = "\n".join(lines).encode(errors="replace")
            LabFiles(lab.root, lab.state_dir).write(f"{DIRECTORY}/{_FILE}", text, 0o600)
        elif outcome.is_complete:
            (lab.state_dir / _FILE).unlink(missing_ok=True)
