"""Build the one set of secrets that every output masks, from a lab's files, state and clusters."""

import base64
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from itertools import product

from forge import kubeyaml
from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab
from forge.app.systems import system_of
from forge.app.workloads import unless_refused
from forge.errors import ForgeError
from forge.host.files import read_secret_file
from forge.plan.applied_fields import hidden
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import PATCH, Object, StepOutput
from forge.plan.resources import ServiceResource
from forge.plan.secret_inputs import missing_inputs
from forge.plan.values import Desired, Key, Owner, RecordPhase
from forge.spec.load import Loaded
from forge.spec.redaction.origins import KnownValues, add_values, known_values
from forge.spec.rules.step_links import leaves_of
from forge.stack.order.service_env import read_env_file, secret_path
from forge.stack.patches import saved
from forge.stack.template import render
from forge.state.model import State


def add_local_secrets(
    known: KnownValues, loaded: Loaded, state: State | None, adapters: LabAdapters
) -> list[ForgeError]:
    """Add the secrets that need no cluster, and return an error for each file that cannot be read."""
    spec = loaded.environment.spec
    files = adapters.files.within(spec.root).unwatched()
    known.names.update(str(files.path(folder)) for folder in (".", ".forge"))
    known_values(loaded, known)
    _add_step_files(known, loaded, files)
    errors: list[ForgeError] = []
    for secret in spec.secrets:
        # A secret without a file has not been generated yet, so no output can contain it.
        with _noting(errors if files.exists(secret_path(secret.name)) else []):
            known.add_marked(adapters.material.read_secret(secret.name).rstrip(b"\r\n"))
    for path in {path for service in spec.services for path in service.env_file}:
        with _noting(errors):
            for name, value in read_env_file(path, files) if files.exists(path) else ():
                known.add_variable(name, value)
    for path in {path for project in loaded.compose_projects for path in project.secret_files}:
        with _noting(errors):
            known.add_entry("", read_secret_file(path))
    if state:
        known.missing_inputs = missing_inputs(loaded, state.secret_inputs, state.key)
    for value in state.secret_captures if state else ():
        known.add_marked(value.encode())
    for record in state.resources.values() if state else ():
        for output in (output for output in record.outputs if output.kind == PATCH):
            with _noting(errors):
                _add_overwritten(known, output, files)
    return errors


@contextmanager
def _noting(errors: list[ForgeError]) -> Iterator[None]:
    try:
        yield
    except ForgeError as error:
        errors.append(error)


def _add_overwritten(known: KnownValues, output: StepOutput, files: Files) -> None:
    patch = saved.load(output, files)
    for one in patch.objects.values() if patch else ():
        for change in (*one.overwrites, *one.ceded):
            if one.address[1] == "Secret" and change.path[0] == "data" and change.old:
                data = {change.path[1]: change.old} if change.path[1:] else change.old
                add_secret(known, {"data": data})


def _add_step_files(known: KnownValues, loaded: Loaded, files: Files) -> None:
    """Add the `files` of the secret steps, and the `valuesFiles` and `setFile` of the helm steps."""
    named: set[tuple[bool, str, str]] = set()
    for use in leaves_of(loaded.environment):
        entries = list(use.step.files_of_secrets())
        for key, path in entries or use.step.files_of_values():
            with suppress(ForgeError):  # the path may need a capture
                named.add((bool(entries), key, render(path, use.scope)))
    for is_entry, key, path in named:
        # An earlier step may not have written the file yet. If it is invalid, its own step says so.
        with suppress(ForgeError, *kubeyaml.ERRORS):
            if is_entry:
                known.add_entry(key, files.read(path))
            elif key:
                values: object = files.read(path).decode().strip()
                for name in reversed(key.split(".")):
                    values = {name: values}
                add_values(known, loaded, values)
            else:
                for document in kubeyaml.documents(files.read(path)):
                    add_values(known, loaded, kubeyaml.untagged_value(document))


def lab_secrets(lab: LocatedLab, loaded: Loaded, state: State | None, adapters: LabAdapters) -> KnownValues:
    """Return a lab's secrets, apart from its clusters'. Raises ForgeError if a file cannot be read.

    For an attached Compose project, they come from its containers.
    """
    known = KnownValues()
    if errors := add_local_secrets(known, loaded, state, adapters):
        raise errors[0]
    system_of(lab).add_secrets(known)
    return known


def all_secrets(lab: LocatedLab, *, skip_unreachable: bool = False) -> KnownValues:
    """Return the whole set, or raise ForgeError if a part of it cannot be read.

    With *skip_unreachable*, a cluster that is stopped or does not answer is skipped instead.
    """
    state = lab.store.read() or State(Owner("", ""))
    with closing(Adapters(lab, state.runtime, state.owner)) as adapters:
        known = lab_secrets(lab, lab.load(), state, adapters)
        if skip_unreachable:
            add_running_clusters(known, state, adapters)
            return known
        for cluster in (key.name for key in state.resources if key.traits.is_cluster):
            add_cluster_secrets(known, adapters.kube(cluster), namespaces(adapters, state, cluster))
    return known


def reason_mask(lab: LocatedLab, *, withholds: bool) -> Callable[[str | None, str], str]:
    """Return the function that masks a reason in `status`, given its cluster (None for a service's).

    `status` must work on a broken lab. If a part of the set is unknown, *withholds* replaces a cluster's
    reasons with a notice. Otherwise they are masked as far as possible.
    """
    known = KnownValues()
    try:
        known = all_secrets(lab, skip_unreachable=True)
        missing = known.missing_inputs
        notice = f"the reason is withheld: {missing.what}: {missing.why}" if missing else ""
    except ForgeError as error:
        notice = f"the reason is withheld, because the lab's secrets cannot be read ({error.code})"
        # A terminal still gets the reasons, and the clusters' Secrets can be read without forge.yaml.
        if not withholds and (state := lab.store.read()):
            with closing(Adapters(lab, state.runtime, state.owner)) as adapters:
                add_running_clusters(known, state, adapters)
    redactor = known.redactor(only_secret=True)

    def mask(cluster: str | None, reason: str) -> str:
        if withholds and cluster and reason:
            reason = notice or known.withheld.get(cluster, reason)
        return redactor.text(reason)

    return mask


def add_running_clusters(known: KnownValues, state: State, adapters: LabAdapters) -> None:
    """Add the Secrets of the clusters that have been up and are not stopped, as far as RBAC allows."""
    if state.secret_inputs:
        known.was_input = lambda value: hidden(value, state.key).digest in state.secret_inputs
    used = {key.cluster for key in state.resources}
    for key, record in state.resources.items():
        is_up = record.phase is RecordPhase.CREATED
        if key.traits.is_cluster and not record.stopped and (is_up or key.name in used):
            try:
                _add_permitted(known, state, adapters, key.name)
            except ForgeError as error:
                if is_up:  # otherwise this run is starting it
                    why = f"the Secrets of cluster {key.name} cannot be read: {error.why or error.what}"
                    known.withheld[key.name] = f"the output is withheld, because {why}"


def _add_permitted(known: KnownValues, state: State, adapters: LabAdapters, cluster: str) -> None:
    kube = adapters.kube(cluster)
    own = [ref for key, record in state.resources.items() if key.cluster == cluster for ref in record.objects]
    spaces = set(namespaces(adapters, state, cluster))
    if "" not in spaces:  # a command may install into these
        spaces.update([kube.namespace], (ref.name for ref in own if ref.kind == "Namespace"))
    for namespace in spaces:
        try:
            add_cluster_secrets(known, kube, [namespace])
        except ForgeError as error:
            if error.code != FORBIDDEN or "Unauthorized" in error.why:  # the code is also that of a 401
                raise
            # Whoever may not list Secrets can still read those that the lab has applied.
            for ref in own:
                if ref.kind == "Secret" and namespace in ("", ref.namespace):
                    with suppress(ForgeError):
                        add_secret(known, kube.get(*ref.address) or {})


def add_cluster_secrets(known: KnownValues, kube: Kube, spaces: Iterable[str]) -> None:
    """Add the Secrets in these namespaces, except Helm's releases, and the credentials in their pods.

    If RBAC forbids one of these lists, the others are added before its error is raised.
    """
    forbidden = None
    for namespace, add in product(spaces, (_add_secrets, _add_pods)):
        try:
            add(known, kube, namespace)
        except ForgeError as error:
            if error.code != FORBIDDEN:
                raise
            forbidden = forbidden or error
    if forbidden:
        raise forbidden


def _add_secrets(known: KnownValues, kube: Kube, namespace: str) -> None:
    for secret in kube.select("secrets", namespace, fields="type!=helm.sh/release.v1"):
        add_secret(known, secret)


def _add_pods(known: KnownValues, kube: Kube, namespace: str) -> None:
    pods = kube.select("pods", namespace)
    for pod in pods:
        add_pod_values(known, pod)
    for place in {(pod["metadata"]["namespace"], name) for pod in pods for name in _config_maps(pod)}:
        source = unless_refused(partial(kube.get, "v1", "ConfigMap", *place)) or {}
        for variable, value in (source.get("data") or {}).items():
            known.add_credentials(variable, value)


def _config_maps(pod: Object) -> Iterator[str]:
    """Yield the names of the ConfigMaps from which a pod takes variables."""
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        references = [source.get("configMapRef") for source in container.get("envFrom", ())]
        references += [one.get("valueFrom", {}).get("configMapKeyRef") for one in container.get("env", ())]
        yield from (reference["name"] for reference in references if reference)


def add_secret(known: KnownValues, secret: Object) -> None:
    data = secret.get("data")
    if not isinstance(data, dict):
        return
    for key, encoded in data.items():
        try:
            known.add_entry(key, base64.b64decode(encoded or ""), has_siblings=len(data) > 1)
        except ValueError, TypeError:  # a manifest that the server has not checked yet
            known.add_entry(key, str(encoded).encode(errors="replace"))


def add_pod_values(known: KnownValues, pod: Object) -> None:
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        known.names.add(container["image"])
        for variable in container.get("env", ()):
            known.add_credentials(variable["name"], variable.get("value", ""))
        known.add_command([*container.get("command", ()), *container.get("args", ())])


def add_service_values(known: KnownValues, desired: Mapping[Key, Desired]) -> None:
    """Add the credentials in the services' variables, which have their templates rendered here."""
    for one in desired.values():
        if isinstance(one.resource, ServiceResource):
            for variable, value in one.resource.env.items():
                known.add_credentials(variable, value.reveal())
