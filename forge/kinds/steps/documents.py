"""Produce the Kubernetes objects that a rendered step applies."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator

from forge.errors import OperationFailed
from forge.kinds.steps.commands import command_failed
from forge.plan import metallb
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object
from forge.spec import steps
from forge.stack.directories import list_manifests
from forge.stack.expand import RenderedStep
from forge.stack.fingerprint import pool, render_file
from forge.stack.manifests import ManifestDocument, read


def step_documents(
    rendered: RenderedStep, lab: LabAdapters, files: Files, cancel: Cancel, name: str
) -> tuple[ManifestDocument, ...]:
    """Return nothing for a step type that applies no objects. `name` identifies the step in errors."""
    match step := rendered.step:
        case steps.ManifestStep():
            return read_path(step.path, files)
        case steps.TemplateManifestStep():
            return read([(step.path, render_file(step.path, rendered.scope, files).encode())])
        case steps.KustomizeStep():
            return read([(f"{step.path} (built)", build_manifest(step, lab, files, cancel, name))])
        case steps.UrlStep():
            return read([(step.url, build_manifest(step, lab, files, cancel, name))])
        case steps.MetallbAutoPoolStep():
            return tuple(ManifestDocument(one, name) for one in _pool(step, pool(rendered.scope), name))
        case _:
            return tuple(ManifestDocument(one, name) for one in _generated(step, lab, files))


def read_path(path: str, files: Files) -> tuple[ManifestDocument, ...]:
    return read((name, files.read(name)) for name in list_manifests(path, files))


def build_manifest(
    step: steps.UrlStep | steps.KustomizeStep, lab: LabAdapters, files: Files, cancel: Cancel, name: str
) -> bytes:
    """Download or build the step's manifest. `name` identifies the step in errors."""
    if isinstance(step, steps.UrlStep):
        return lab.tools.download(step.url, step.sha256, cancel=cancel)
    argv = ("kubectl", "kustomize", str(files.path(step.path)))
    result = lab.tools.run(argv, progress=lambda _: None, cancel=cancel)
    if result.exit_code:
        raise command_failed(name, "kubectl kustomize", result.exit_code, result.lines)
    return result.output


def _generated(step: steps.Step, lab: LabAdapters, files: Files) -> Iterator[Object]:
    spec: Object
    match step:
        case steps.DeploymentStep():
            labels, args = {"app": step.name}, {"args": list(step.args)} if step.args else {}
            container = {"name": step.name, "image": step.image, **args}
            template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
            spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
            yield _object("apps/v1", "Deployment", step.name, step.namespace, spec=spec)
        case steps.ServiceStep():
            port = {"port": step.port, "targetPort": step.port, "protocol": "TCP"}
            spec = {"selector": {"app": step.name}, "ports": [port]}
            yield _object("v1", "Service", step.name, step.namespace, spec=spec)
        case steps.ConfigMapStep():
            yield _object("v1", "ConfigMap", step.name, step.namespace, **_config_map_data(step, files))
        case steps.SecretStep():
            data = {key: value.encode() for key, value in step.data.items()}
            data |= {key: files.read(path) for key, path in step.files.items()}
            data |= {key: lab.material.read_secret(name) for key, name in step.secrets.items()}
            encoded = {key: b64encode(value).decode() for key, value in data.items()}
            yield _object("v1", "Secret", step.name, step.namespace, type=step.secret_type, data=encoded)
        case _:
            return


def _config_map_data(step: steps.ConfigMapStep, files: Files) -> Object:
    """Files that are not UTF-8 go into binaryData, as with kubectl."""
    data, binary = dict(step.data), {}
    for key, path in step.files.items():
        content = files.read(path)
        try:
            data[key] = content.decode()
        except UnicodeDecodeError:
            binary[key] = b64encode(content).decode()
    return {"data": data, **({"binaryData": binary} if binary else {})}


def _pool(step: steps.MetallbAutoPoolStep, addresses: str | None, name: str) -> Iterator[Object]:
    if addresses is None:
        raise OperationFailed(
            "FG0752",
            f"{name}: the cluster has no load-balancer addresses",
            why="Forge allocates no pool for an existing cluster, or when loadBalancer is `none`",
            hint="define the IPAddressPool in a manifest instead",
            changed=False,
        )
    version, namespace = metallb.VERSION, metallb.NAMESPACE
    yield _object(version, "IPAddressPool", step.name, namespace, spec={"addresses": [addresses]})
    yield _object(
        version, "L2Advertisement", f"{step.name}-l2", namespace, spec={"ipAddressPools": [step.name]}
    )


def _object(api_version: str, kind: str, name: str, namespace: str | None, **content: object) -> Object:
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, **content}
