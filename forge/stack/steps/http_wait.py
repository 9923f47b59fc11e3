"""The `http-wait` step."""

from collections.abc import Iterable
from typing import Annotated, Literal, final

from pydantic import Field

from forge.durations import seconds
from forge.errors import Unhealthy
from forge.spec.fields import Duration, Integer, NonBlank, RelativePath, Text
from forge.stack.inputs import File, StepInput
from forge.stack.polling import WaitingStep, poll
from forge.stack.readiness.conditions import WaitState
from forge.stack.task import StepResult, StepTask


@final
class HttpWaitStep(WaitingStep):
    """Waits until a URL returns the expected response."""

    TEMPLATED = ("url", "contains", "ca")
    USES_PROGRAMS = True

    type: Literal["http-wait"] = Field(description="Wait for an HTTP response.")
    url: Annotated[NonBlank, Field(pattern=r"^https?://.")] = Field(description="HTTP or HTTPS URL.")
    status: Annotated[Integer, Field(ge=100, le=599)] | None = Field(
        default=None, description="Expected status code. Defaults to any from 200 to 399."
    )
    contains: Text | None = Field(default=None, description="Text that the body must contain.")
    ca: RelativePath | None = Field(default=None, description="CA certificate to trust.")
    timeout: Duration = Field(default="5m", description="How long to wait.")
    interval: Duration = Field(default="1s", description="Polling interval.")

    def inputs(self) -> Iterable[StepInput]:
        if self.ca is not None:
            yield File(self.ca, ("ca",))

    def run(self, task: StepTask) -> StepResult:
        """Poll a URL until it returns the expected response. Raises Unhealthy FG0744 on timeout."""
        ca = task.files.read(self.ca) if self.ca is not None else None

        def check() -> tuple[WaitState, str]:
            response = task.context.tools.http_get(
                self.url, ca=ca, timeout_s=max(0.1, min(5.0, task.deadline.left))
            )
            if response.status == 0:
                return WaitState.WAITING, response.error
            right = response.status == self.status if self.status else 200 <= response.status < 400
            if not right:
                return WaitState.WAITING, f"got HTTP {response.status}"
            if self.contains is not None and self.contains not in response.body.decode("utf-8", "replace"):
                return WaitState.WAITING, f"the response does not contain {self.contains!r}"
            return WaitState.MET, ""

        state, reason = poll(task, check, seconds(self.interval))
        if state is not WaitState.MET:
            raise Unhealthy(
                "FG0744",
                f"{task.name}: {self.url} did not return the expected response",
                why=f"after {self.timeout}: {reason}",
                hint="check the service behind that URL with: praxis-forge status",
                changed=True,
            )
        return StepResult()
