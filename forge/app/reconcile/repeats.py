"""The readiness check for a run-once Compose service, such as a migration, that `up` runs again."""

from forge.app.readiness.services import ServiceTarget
from forge.plan.readiness.states import Cause, Program, judge


class RepeatTarget(ServiceTarget):
    """Readiness check for a run-once Compose service that has succeeded before and runs again.

    A failure is tolerated, because the service may fail only since its work is already done, as `createdb`
    does.
    """

    def observe(self) -> Program:
        """Return the service's state for the readiness verdict, but hide a failure.

        If the service has exited with an error or keeps crashing, the result is an empty `Program`, which
        counts as ready.
        """
        program = super().observe()
        has_failed = judge(program).cause in (Cause.ENDED, Cause.KEEPS_EXITING)
        return Program() if has_failed else program
