"""Collect a lab's secret values from its files, state and clusters, so that output can be masked."""

import base64
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, suppress
from functools import partial

from forge import kubeyaml
from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab
from forge.app.systems import system_of
from forge.app.workloads import unless_refused
from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, Key, Owner
from forge.spec.load import Loaded
from forge.spec.redaction.origins import KnownValues, known_values
from forge.spec.rules.step_links import leaves_of
from forge.stack.order.service_env import read_env_file, secret_path
from forge.stack.template import render
from forge.state.model import State

_PUBLIC_ENTRIES = {"ca.crt", "tls.crt", "namespace"}


def local_secrets(loaded: Loaded, state: State | None, adapters: LabAdapters) -> KnownValues:
    """Collect the values to mask from forge.yaml, its inputs, env and values files, secrets and captures.

    No cluster is contacted. Raises ForgeError if one of those files cannot be read.
    """
    spec = loaded.environment.spec
    files = adapters.files.within(spec.root).unwatched()
    known = known_values(loaded, _chart_values(loaded, files))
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


def _chart_values(loaded: Loaded, files: Files) -> Iterator[object]:
    """Yield the values that the helm steps read from their `valuesFiles` and `setFile`."""
    named: set[tuple[str, str]] = set()
    for use in leaves_of(loaded.environment):
        for key, path in use.step.files_of_values():
            with suppress(ForgeError):  # the path may need a capture
                named.add((key, render(path, use.scope)))
    for key, path in named:
        # An earlier step may not have written the file yet. If it is invalid, helm says so.
        with suppress(ForgeError, *kubeyaml.ERRORS):
            if not key:
                yield from map(kubeyaml.value, kubeyaml.documents(files.read(path)))
                continue
            values: object = files.read(path).decode().strip()
            for name in reversed(key.split(".")):
                values = {name: values}
            yield values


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
        pods = kube.select("pods", namespace)
        for pod in pods:
            add_pod_values(known, pod)
        for name in {name for pod in pods for name in _variable_sources(pod)}:
            source = unless_refused(partial(kube.get, "v1", "ConfigMap", namespace, name)) or {}
            for variable, value in (source.get("data") or {}).items():
                known.add_credentials(variable, value)
        for secret in kube.select("secrets", namespace, fields="type!=helm.sh/release.v1"):
            _add_secret(known, secret)


def _variable_sources(pod: Object) -> Iterator[str]:
    """Yield the names of the ConfigMaps from which a pod takes variables."""
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        references = [source.get("configMapRef") for source in container.get("envFrom", ())]
        references += [one.get("valueFrom", {}).get("configMapKeyRef") for one in container.get("env", ())]
        yield from (reference["name"] for reference in references if reference)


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
        known.add_command([*container.get("command", ()), *container.get("args", ())])


def add_service_values(known: KnownValues, desired: Mapping[Key, Desired]) -> None:
    """Add the credentials in the desired services' environment variables to the values to mask, *known*.

    Unlike the values in forge.yaml, these have their templates rendered.
    """
    for one in desired.values():
        if isinstance(one.resource, ServiceResource):
            for variable, value in one.resource.env.items():
                known.add_credentials(variable, value.reveal())
