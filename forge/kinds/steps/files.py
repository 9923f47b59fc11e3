"""The `template-file` and `kubeconfig` steps, which write files on the host."""

from __future__ import annotations

import base64
import json

from forge.errors import ForgeError
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import StepOutput
from forge.spec.fields import seconds
from forge.spec.steps import KubeconfigStep, TemplateFileStep
from forge.stack.fingerprint import render_file


def template_file(task: StepTask, step: TemplateFileStep) -> StepResult:
    """Render a template to its target. An identical file is left untouched so that watchers do not fire."""
    data = render_file(step.source, task.rendered.scope, task.files).encode()
    outputs = _intend(task, step.target)
    try:
        if task.files.exists(step.target) and task.files.read(step.target) == data:
            return StepResult(outputs=outputs)
    except ForgeError:
        pass  # overwrite an unreadable file; the write reports its own error
    task.files.write(step.target, data)
    return StepResult(outputs=outputs)


def kubeconfig(task: StepTask, step: KubeconfigStep) -> StepResult:
    """Write a ServiceAccount kubeconfig, due for renewal halfway through the token's lifetime."""
    now = task.context.tools.now()
    token = task.kube.token(step.namespace, step.service_account, seconds(step.lifetime))
    access = task.context.clusters.access(task.cluster)
    text = _kubeconfig(access, token, step, task.cluster)
    outputs = _intend(task, step.target)
    task.files.write(step.target, text.encode(), 0o600)
    return StepResult(
        outputs=outputs,
        expires_at=now + max(0.0, _token_expiry(token, now + seconds(step.lifetime)) - now) / 2,
    )


def _intend(task: StepTask, path: str) -> tuple[StepOutput, ...]:
    outputs = (StepOutput("file", path),)
    task.context.intend(ApplyIntent(task.identity, outputs=outputs))
    return outputs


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
    """Read the JWT's expiry in Unix seconds, since the cluster may grant less time than requested."""
    try:
        middle = token.split(".")[1]
        claims = json.loads(base64.urlsafe_b64decode(middle + "=" * (-len(middle) % 4)))
        return float(claims["exp"])
    except (IndexError, ValueError, KeyError, TypeError):
        return otherwise
