"""The wait for a Compose one-off that `up` runs again."""

from __future__ import annotations

from forge.app.readiness.services import ServiceTarget
from forge.plan.readiness import Cause, Program, judge


class RepeatTarget(ServiceTarget):
    """A one-off that has succeeded before. It may fail because its work is done, as `createdb` does."""

    def observe(self) -> Program:
        """Return its state, or nothing to wait for once it has failed for good."""
        program = super().observe()
        has_failed = judge(program).cause in (Cause.ENDED, Cause.KEEPS_EXITING)
        return Program() if has_failed else program
