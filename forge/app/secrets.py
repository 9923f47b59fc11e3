"""Collect a lab's secret values from its files, state and clusters, so that output can be masked."""

import base64
from collections.abc import Iterable, Mapping
from contextlib import closing

from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab
from forge.app.systems import system_of
from forge.errors import ForgeError
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, Key, Owner
from forge.spec.load import Loaded
from forge.spec.redaction.origins import KnownValues, known_values
from forge.stack.order.service_env import read_env_file, secret_path
from forge.state.model import State

_PUBLIC_ENTRIES = {"ca.crt", "tls.crt", "namespace"}


def local_secrets(loaded: Loaded, state: State | None, adapters: LabAdapters) -> KnownValues:
    """Collect the values to mask from forge.yaml, its inputs, env files, generated secrets and captures.

    No cluster is contacted. Raises ForgeError if one of those files cannot be read.
    """
    spec = loaded.environment.spec
    files = adapters.files.within(spec.root).unwatched()
    known = known_values(loaded)
    for secret in spec.secrets:
        try:
            known.secret.add(adapters.material.read_secret(secret.name).rstrip(b"\r\n"))
        except ForgeError:
            # A secret without a file has not been generated yet, so no output can contain it.
            if files.exists(secret_path(secret.name)):
                raise
    env_files = {path for service in spec.services for path in service.env_file}
    for path in filter(files.exists, env_files):
        for name, value in read_env_file(path, files):
            known.add(name, value)
    if state is not None:
        known.secret |= captured_secrets(state).secret
    return known


def lab_secrets(lab: LocatedLab, loaded: Loaded, state: State | None, adapters: LabAdapters) -> KnownValues:
    """Return the secret values to mask for a lab, without contacting any cluster.

    They come from the lab's files and state, as in `local_secrets`. For an attached Compose project, the
    secrets in its containers' variables and arguments are added.
    """
    known = local_secrets(loaded, state, adapters)
    system_of(lab).add_secrets(known)
    return known


def captured_secrets(state: State) -> KnownValues:
    """Return the secrets that steps have captured. They are known even if forge.yaml cannot be loaded."""
    return KnownValues({value.encode() for value in state.secret_captures})


def all_secrets(lab: LocatedLab, *, skip_unreachable: bool = False) -> KnownValues:
    """Return the values to mask from the lab's files, its state and its clusters' Secrets.

    Raises ForgeError if any cannot be read. With *skip_unreachable*, a cluster that is stopped or does not
    answer is skipped instead.
    """
    state = lab.store.read() or State(Owner("", ""))
    with closing(Adapters(lab, state.runtime, state.owner)) as adapters:
        known = lab_secrets(lab, lab.load(), state, adapters)
        for cluster in (key for key in state.resources if key.traits.is_cluster):
            if skip_unreachable and state.resources[cluster].stopped:
                continue
            try:
                spaces = namespaces(adapters, state, cluster.name)
                add_cluster_secrets(known, adapters.kube(cluster.name), spaces)
            except ForgeError:
                if not skip_unreachable:
                    raise
    return known


def add_cluster_secrets(known: KnownValues, kube: Kube, spaces: Iterable[str]) -> None:
    """Add the Secrets in these namespaces, and the credentials in their pods' specs, to *known*.

    Helm's release Secrets are skipped.
    """
    for namespace in spaces:
        for pod in kube.select("pods", namespace):
            add_pod_values(known, pod)
        for secret in kube.select("secrets", namespace, fields="type!=helm.sh/release.v1"):
            _add_secret(known, secret)


def _add_secret(known: KnownValues, secret: Object) -> None:
    data = secret.get("data") or {}
    for key in data.keys() - _PUBLIC_ENTRIES:
        value = base64.b64decode(data[key])
        text = value.decode("utf-8", "replace")
        if text not in known.public:
            known.secret.add(value)
            known.add_credentials("", text)


def add_pod_values(known: KnownValues, pod: Object) -> None:
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        known.names.add(container["image"])
        for variable in container.get("env", ()):
            known.add_credentials(variable["name"], variable.get("value", ""))
        for word in (*container.get("command", ()), *container.get("args", ())):
            known.add_credentials("", word)


def add_service_values(known: KnownValues, desired: Mapping[Key, Desired]) -> None:
    """Add the credentials in the desired services' environment variables to the values to mask, *known*.

    Unlike the values in forge.yaml, these have their templates rendered.
    """
    for one in desired.values():
        if isinstance(one.resource, ServiceResource):
            for variable, value in one.resource.env.items():
                known.add_credentials(variable, value.reveal())
