"""Tell the user of pytest or `praxis-forge test` that the lab may run code from before an edit."""

from __future__ import annotations

import time
from collections.abc import Callable

from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services
from forge.app.restarts.edited_code import find_edited_code
from forge.notes import WarningNote
from forge.render.edited_code import edit_warning, uptime_note


def old_code_warning(lab: LocatedLab, tests_began: float, say: Callable[[str], None]) -> str:
    """Return a warning if services started before their source files were last edited, or else "".

    The warning is for the summary of a test run.

    Args:
        tests_began: The Unix time before the lab was brought up to date.
        say: Called with a note that gives the uptimes of the services whose source files Forge cannot check
            for edits.
    """
    edited = find_edited_code(lab, observe_services(lab, is_quick=True).live, tests_began)
    if edited.unchecked:
        say(uptime_note(edited.unchecked, time.time()))
    files = edited.all_files()
    return WarningNote(edit_warning(files)) if files else ""
