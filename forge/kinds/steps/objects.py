"""Steps that generate objects: `deployment`, `service`, `configmap`, `secret` and `metallb-auto-pool`."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping, Sequence
from typing import Any

from forge.errors import NotOurs, OperationFailed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan import metallb
from forge.plan.objects import Object
from forge.plan.ownership import is_owned
from forge.spec.steps import ConfigMapStep, DeploymentStep, MetallbAutoPoolStep, SecretStep, ServiceStep
from forge.stack.fingerprint import pool
from forge.stack.manifests import ManifestDocument

_UNKNOWN_KIND = "FG0733"
_CRDS_S = 60.0
"""Seconds to wait for MetalLB's CRDs to be served after its installation."""


def deployment(task: StepTask, step: DeploymentStep) -> StepResult:
    labels = {"app": step.name}
    container: dict[str, Any] = {"name": step.name, "image": step.image}
    if step.args:
        container["args"] = list(step.args)
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    return _apply_object(task, "apps/v1", "Deployment", step.name, step.namespace, {"spec": spec})


def service(task: StepTask, step: ServiceStep) -> StepResult:
    port = {"port": step.port, "targetPort": step.port, "protocol": "TCP"}
    spec = {"selector": {"app": step.name}, "ports": [port]}
    return _apply_object(task, "v1", "Service", step.name, step.namespace, {"spec": spec})


def config_map(task: StepTask, step: ConfigMapStep) -> StepResult:
    """Apply a ConfigMap. Files that are not UTF-8 go into binaryData, as with kubectl."""
    data, binary = dict(step.data), {}
    for key, path in step.files.items():
        content = task.files.read(path)
        try:
            data[key] = content.decode()
        except UnicodeDecodeError:
            binary[key] = b64encode(content).decode()
    content_ = {"data": data, **({"binaryData": binary} if binary else {})}
    return _apply_object(task, "v1", "ConfigMap", step.name, step.namespace, content_)


def secret(task: StepTask, step: SecretStep) -> StepResult:
    """Apply a Secret. Its values are sent only to the API server. Raises NotOurs FG0776."""
    _refuse_foreign_secret(task, step)
    data = {key: value.encode() for key, value in step.data.items()}
    data |= {key: task.files.read(path) for key, path in step.files.items()}
    data |= {key: task.context.material.read_secret(name) for key, name in step.secrets.items()}
    encoded = {key: b64encode(value).decode() for key, value in data.items()}
    return _apply_object(
        task, "v1", "Secret", step.name, step.namespace, {"type": step.secret_type, "data": encoded}
    )


def _refuse_foreign_secret(task: StepTask, step: SecretStep) -> None:
    namespace = step.namespace or "default"
    live = None if step.overwrite else task.kube.get("v1", "Secret", namespace, step.name)
    if live is None or is_owned(live, task.context.owner):
        return
    if all(ref.uid != live["metadata"]["uid"] for ref in task.context.previous):
        raise NotOurs(
            "FG0776",
            f"{task.name}: Secret {namespace}/{step.name} does not belong to this lab",
            why="it already exists, and `down` could not restore its values",
            hint="choose another name, or set `overwrite: true` on the step",
            changed=False,
        )


def metallb_pool(task: StepTask, step: MetallbAutoPoolStep) -> StepResult:
    """Apply the address pool and L2 advertisement once MetalLB's CRDs and webhook are ready."""
    addresses = pool(task.rendered.scope)
    if addresses is None:
        raise OperationFailed(
            "FG0752",
            f"{task.name}: the cluster has no load-balancer addresses",
            why="Forge allocates no pool for an existing cluster, or when loadBalancer is `none`",
            hint="define the IPAddressPool in a manifest instead",
            changed=False,
        )
    spec = {"addresses": [addresses]}
    objects: tuple[Object, ...] = (
        _object(metallb.VERSION, "IPAddressPool", step.name, metallb.NAMESPACE, {"spec": spec}),
        _object(
            metallb.VERSION,
            "L2Advertisement",
            f"{step.name}-l2",
            metallb.NAMESPACE,
            {"spec": {"ipAddressPools": [step.name]}},
        ),
    )
    documents = [ManifestDocument(one, f"the pool of {task.cluster}") for one in objects]
    if task.resource.embedded:
        task.apply([ManifestDocument(one, "MetalLB's CRDs") for one in metallb.definitions()])
        return task.apply(documents)
    return _apply_when_crds_exist(task, documents)


def _apply_when_crds_exist(task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
    """Apply the documents, retrying while MetalLB's CRDs are not yet served."""
    waited, pause = 0.0, 0.2
    while True:
        try:
            return task.apply(documents)
        except OperationFailed as error:
            if error.code != _UNKNOWN_KIND or waited > _CRDS_S:
                raise
        task.context.progress("waiting for MetalLB's CRDs")
        if task.deadline.wait(pause):
            raise task.stopped()
        waited, pause = waited + pause, min(pause * 2, 2.0)


def _apply_object(
    task: StepTask, api_version: str, kind: str, name: str, namespace: str | None, content: Mapping[str, Any]
) -> StepResult:
    obj = _object(api_version, kind, name, namespace or "default", content)
    return task.apply([ManifestDocument(obj, task.name)])


def _object(
    api_version: str, kind: str, name: str, namespace: str | None, content: Mapping[str, Any]
) -> Object:
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, **content}
