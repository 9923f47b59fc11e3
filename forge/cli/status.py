"""Print the result of `status`."""

import os
import shutil
import sys
import time

from forge.cli.console import Console
from forge.plan.reports.status import LabStatus
from forge.render.overview import overview_lines
from forge.render.status import status_json, status_lines


def print_status(found: LabStatus, console: Console, *, wide: bool = False) -> None:
    if found.config_error is not None and not console.is_json:
        console.text_error(found.config_error)
    width = shutil.get_terminal_size().columns
    if wide:
        lines = list(status_lines(found, time.time(), console.out, width))
    else:
        has_width = sys.stdout.isatty() or "COLUMNS" in os.environ
        lines = overview_lines(found, time.time(), console.out, width if has_width else None)
    console.result(map(console.hint, lines), status_json(found))
