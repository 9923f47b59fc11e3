"""The `kubeconfig` step."""

import base64
import json
from collections.abc import Iterable, Mapping
from typing import Any, Literal, final

from pydantic import Field

from forge.durations import seconds
from forge.errors import OperationFailed, Unhealthy
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef, StepOutput
from forge.spec.fields import Duration, NonBlank, RelativePath, StepLabel
from forge.stack.inputs import StepInput
from forge.stack.polling import await_object
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask

_FORBIDDEN = "FG0755"
_UNREADABLE = (IndexError, ValueError, KeyError, TypeError)


@final
class KubeconfigStep(RunnableStep):
    """Writes a kubeconfig that authenticates as a ServiceAccount."""

    SHOWN = ("target",)
    TEMPLATED = ("target",)
    DRIFT = "its token belongs to a ServiceAccount that was deleted"
    IS_RECHECKED = True

    type: Literal["kubeconfig"] = Field(description="Write a kubeconfig for a ServiceAccount.")
    service_account: StepLabel = Field(description="The ServiceAccount.")
    namespace: StepLabel = Field(description="Namespace of the ServiceAccount.")
    target: RelativePath = Field(description="Where the kubeconfig is written.")
    context: NonBlank | None = Field(default=None, description="Context name. Defaults to the cluster's.")
    address: Literal["network", "host"] = Field(
        default="network", description="Whether it is used from the lab network or from this machine."
    )
    lifetime: Duration = Field(default="365d", description="How long its token is valid.")

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def outputs(self) -> Mapping[str, StepOutput]:
        return {"target": StepOutput("file", self.target)}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        """Request a ServiceAccount token, and write a kubeconfig with it to `target`.

        The step expires, and so runs again, halfway through the token's lifetime.
        """
        self._await_account(task)
        now = task.context.tools.now()
        token = task.kube.token(self.namespace, self.service_account, seconds(self.lifetime))
        access = task.context.clusters.access(task.cluster)
        text = _kubeconfig(access, token, self, task.cluster)
        outputs = task.write_output(self.target, text.encode(), 0o600)
        return StepResult(
            outputs=outputs,
            expires_at=now + max(0.0, _token_expiry(token, now + seconds(self.lifetime)) - now) / 2,
        )

    def _await_account(self, task: StepTask) -> None:
        """Wait for the account, which a controller may create. Raises Unhealthy FG0749."""

        def missing() -> str:
            try:
                if task.kube.get("v1", "ServiceAccount", self.namespace, self.service_account):
                    return ""
            except OperationFailed as error:
                if error.code != _FORBIDDEN:
                    raise
                return ""  # a role may issue tokens for an account that it cannot read
            return f"there is no ServiceAccount {self.namespace}/{self.service_account} yet"

        if reason := await_object(task, missing):
            hint = "check serviceAccount and namespace, or give the step a longer timeout"
            raise Unhealthy(
                "FG0749", f"{task.name}: no token can be issued", why=reason, hint=hint, changed=False
            )

    def is_edited(self, sources: StepSources) -> bool:
        """Whether the account exists with another UID than the token's, which the cluster then refuses."""
        try:
            token = json.loads(sources.files.unwatched().read(self.target))["users"][0]["user"]["token"]
            uid = _claims(token)["kubernetes.io"]["serviceaccount"]["uid"]
        except _UNREADABLE:
            return False  # a later command may have rewritten the file
        kube = sources.lab.kube(sources.resource.cluster)
        account = kube.get("v1", "ServiceAccount", self.namespace, self.service_account)
        return account is not None and account["metadata"]["uid"] != uid

    def may_write_manifests(self) -> bool:
        return False

    def needs_load_balancer(self, files: Files | None) -> bool:
        return False


def _kubeconfig(access: ClusterAccess, token: str, step: KubeconfigStep, cluster: str) -> str:
    """Serialize the kubeconfig as JSON, which is valid YAML."""
    name = step.context or cluster
    reach = {"server": access.network_server if step.address == "network" else access.server}
    if access.ca:  # otherwise the system trust store applies
        reach["certificate-authority-data"] = base64.b64encode(access.ca).decode()
    context = {"cluster": name, "user": step.service_account, "namespace": step.namespace}
    whole = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name,
        "clusters": [{"name": name, "cluster": reach}],
        "users": [{"name": step.service_account, "user": {"token": token}}],
        "contexts": [{"name": name, "context": context}],
    }
    return json.dumps(whole, indent=2) + "\n"


def _token_expiry(token: str, otherwise: float) -> float:
    """Return a JWT's expiry in Unix seconds, or *otherwise* if the token has no readable expiry.

    The cluster may grant a shorter lifetime than was requested.
    """
    try:
        return float(_claims(token)["exp"])
    except _UNREADABLE:
        return otherwise


def _claims(token: str) -> Any:
    middle = token.split(".")[1]
    return json.loads(base64.urlsafe_b64decode(middle + "=" * (-len(middle) % 4)))
