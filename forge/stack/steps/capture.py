"""The `capture` step."""

import re
from collections.abc import Iterable, Sequence
from operator import not_
from typing import TYPE_CHECKING, Literal, final

from pydantic import Field

from forge.durations import seconds
from forge.errors import OperationFailed, Unhealthy
from forge.plan.interfaces.files import Files
from forge.plan.objects import Object, ObjectRef
from forge.spec.fields import Duration, Flag, NonBlank, StepLabel
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.redaction.values import MASK
from forge.spec.source import Source
from forge.spec.step_checks import dotted_key
from forge.stack.inputs import StepInput
from forge.stack.polling import WaitingStep, poll
from forge.stack.readiness.conditions import WaitState
from forge.stack.step import ObjectLookup
from forge.stack.task import StepResult, StepTask
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.jsonpath import JsonPath
    from forge.spec.model import Environment

_SERVICE_NAMES = ("service", "services", "svc")
_ADDRESS_OR_PORT = re.compile(r"\b(loadBalancer(IP)?|ingress|ip|clusterIPs?|externalIPs|ports?|nodePort)\b")
_STATUS_ADDRESS = re.compile(r"\bstatus\W+(addresses|loadBalancer)\b")
_SECRET_DATA = re.compile(r"\{?\$?(\.data|\[.data.\])[.\[][^{}]*\}?")
_INGRESS = re.compile(r"(\bloadBalancer|\.)\.ingress\b")


@final
class CaptureStep(WaitingStep):
    """Waits for a value in a resource and stores it as captures.<cluster>.<key>."""

    SHOWN = ("key",)
    TEMPLATED = ("resource", "jsonpath", "key")
    USES_PROGRAMS = True

    type: Literal["capture"] = Field(description="Capture a value from a resource.")
    resource: NonBlank = Field(description="Resource as kind/name.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")
    jsonpath: NonBlank = Field(description="JSONPath of the value, such as {.status.x}.")
    key: NonBlank = Field(description="Name of the value, without dots; for-each items may be part of it.")
    timeout: Duration = Field(default="5m", description="How long to wait for a value that is not empty.")
    interval: Duration = Field(default="1s", description="Polling interval.")
    secret: Flag = Field(
        default=False,
        exclude_if=not_,
        description="Keep the value out of the state and of output. One from a Secret always is.",
    )
    follow: Flag | None = Field(
        default=None,
        exclude_if=lambda follow: follow is None,
        description="Read the value again at each `up`, `plan` and `status`, and update its readers. True by "
        "default for a Service's address or port, `.status.addresses` and `.status.loadBalancer`.",
    )

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        """Capture a JSONPath value from an object. Raises Unhealthy FG0742 on timeout."""
        path = self._path(task.name)
        found: list[str] = []

        def check() -> tuple[WaitState, str]:
            objects = task.view.find(self.resource, self.namespace)
            if not objects:
                return WaitState.WAITING, f"{self.resource} does not exist yet"
            text = self._value(path, objects)
            if not text:
                return WaitState.WAITING, f"{self.resource} has nothing at {self.jsonpath} yet"
            found[:] = [text]
            return WaitState.MET, ""

        _, reason = poll(task, check, seconds(self.interval))
        if not found:
            raise Unhealthy(
                "FG0742",
                f"{task.name}: there is no value for {self.key!r}",
                why=f"after {self.timeout}: {reason}",
                hint="check resource, namespace and jsonpath, or give it a longer timeout",
                changed=True,
            )
        task.context.progress(f"{self.key} = {MASK if self.captures_secret() else found[0]}")
        return StepResult(captures={self.key: found[0]})

    def followed_value(self, view: ObjectLookup) -> str:
        if not (self._is_address() if self.follow is None else self.follow):
            return ""
        objects = view.find(self.resource, self.namespace)
        return self._value(self._path(self.type), objects) if objects else ""

    def _is_address(self) -> bool:
        if self._kind in _SERVICE_NAMES and _ADDRESS_OR_PORT.search(self.jsonpath):
            return True
        return bool(_STATUS_ADDRESS.search(self.jsonpath))

    @property
    def _kind(self) -> str:
        return self.resource.partition("/")[0].lower().partition(".v1")[0]

    def _path(self, step_name: str) -> JsonPath:
        with IMPORT_LOCK:
            from forge.jsonpath import InvalidJsonPath, parse

        try:
            return parse(self.jsonpath)
        except InvalidJsonPath as error:
            raise OperationFailed(
                "FG0743",
                f"{step_name}: invalid jsonpath {self.jsonpath!r}",
                why=str(error),
                hint="for example {.status.loadBalancer.ingress[0].ip}",
                changed=False,
            ) from None

    def _value(self, path: JsonPath, objects: Sequence[Object]) -> str:
        """Return the text at the step's JSONPath, or "" if there is none yet."""
        # Without an address, `http://{...ip}:8080` would still give some text.
        if _INGRESS.search(self.jsonpath) and all(map(_awaits_address, objects)):
            return ""
        statuses = [one.get("status") or {} for one in objects]
        if _STATUS_ADDRESS.search(self.jsonpath) and not any(map(_has_address, statuses)):
            return ""
        whole: Object = objects[0] if "/" in self.resource else {"kind": "List", "items": list(objects)}
        return path.text(whole).strip()

    def capture_key(self) -> str:
        return self.key

    def captures_secret(self) -> bool:
        """Whether the captured value must be kept secret.

        That is so if the step has `secret: true` or reads a Secret, or if the resource's kind is a template
        and so may be a Secret.
        """
        kind = self.resource.partition("/")[0].lower()
        return self.secret or "{{" in kind or kind.partition(".")[0] in ("secret", "secrets")

    def captures_base64(self) -> bool:
        return self._kind in ("secret", "secrets") and bool(_SECRET_DATA.fullmatch(self.jsonpath))

    def captured_objects(self, view: ObjectLookup) -> list[ObjectRef]:
        return view.resolve(self.resource, self.namespace)

    def needs_load_balancer(self, files: Files | None) -> bool:
        return not (self.resource.startswith("service/") and self.jsonpath == "{.spec.clusterIP}")

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        return dotted_key(self.key, source, (*path, "key"))


def _awaits_address(service: Object) -> bool:
    is_balanced = (service.get("spec") or {}).get("type") == "LoadBalancer"
    return is_balanced and not ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress")


def _has_address(status: Object) -> bool:
    return bool(status.get("addresses") or status.get("loadBalancer"))
