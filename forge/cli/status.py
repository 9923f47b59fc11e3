"""Print the result of `status`."""

from __future__ import annotations

import shutil
import time

from forge.cli.console import Console
from forge.plan.reports.status import LabStatus
from forge.render.status import status_json, status_lines


def print_status(found: LabStatus, console: Console) -> None:
    if found.config_error is not None and not console.is_json:
        console.text_error(found.config_error)
    width = shutil.get_terminal_size().columns
    console.result(
        map(console.hint, status_lines(found, time.time(), console.out, width)), status_json(found)
    )
