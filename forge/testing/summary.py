"""Show Forge's warnings in pytest's summary. pytest hides the log of a test that passes."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from warnings import WarningMessage

import pytest

from forge.notes import note_of


class LabWarning(UserWarning):
    """A warning about a lab, which means that its test may prove less than it seems to."""


class WarningSummary(logging.Handler):
    """A logging handler that puts the warnings of the `forge` logger into pytest's warnings summary.

    It calls pytest's hook instead of `warnings.warn`, so that `-W error` fails no test.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._pending: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self._pending.append(note_of(record).message)

    @contextmanager
    def reported_for(self, node: pytest.Item | pytest.Collector) -> Iterator[None]:
        """Collect Forge's warnings during the block, and report each once to pytest under *node*.

        A test's block may lie inside its module's.
        """
        logger = logging.getLogger("forge")
        is_outermost = self not in logger.handlers
        logger.addHandler(self)
        try:
            yield
        finally:
            if is_outermost:
                logger.removeHandler(self)
            for text in dict.fromkeys(self._pending):
                warning = WarningMessage(LabWarning(text), LabWarning, "praxis-forge", 0)
                node.ihook.pytest_warning_recorded.call_historic(
                    kwargs={
                        "warning_message": warning,
                        "when": "runtest",
                        "nodeid": node.nodeid,
                        "location": None,
                    }
                )
            self._pending.clear()
