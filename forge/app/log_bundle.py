"""`export logs`: collect a lab's state, events and logs, and write them with secrets masked.

A broken part is listed in problems.txt and the rest is still exported. Logs are left out when the secrets
that they may contain cannot be read.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from forge.app.adapters import Adapters
from forge.app.lab import Lab
from forge.app.services import observe_services
from forge.app.status import status
from forge.errors import ForgeError, OperationFailed, UsageError
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.plan.resources import Driver
from forge.render.logs import LogStyle, log_line
from forge.render.status import status_json
from forge.render.style import Style
from forge.spec.load import Loaded
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.values import is_secret_name, without_secrets
from forge.spec.show import config
from forge.stack.service_env import read_env_file, secret_path
from forge.state.model import State, to_json


@dataclass
class LogBundle:
    """files: unmasked text or JSON values, by relative path."""

    files: dict[str, object] = field(default_factory=dict, repr=False)
    secrets: set[bytes] = field(default_factory=set, repr=False)
    problems: list[str] = field(default_factory=list)

    @contextmanager
    def part(self, name: str) -> Iterator[None]:
        try:
            yield
        except ForgeError as error:
            self.problems.append(f"skipped {name}: {error.what}: {error.why}".removesuffix(": "))


def export_logs(lab: Lab, directory: Path, tail: int) -> tuple[list[str], list[str]]:
    """Write the bundle; return its file names and problems. Raises ForgeError if nothing can be written."""
    try:
        if directory.exists() and any(directory.iterdir()):
            raise UsageError(
                "FG0415", f"{directory} is not empty", hint="name a new directory", changed=False
            )
        return _write(_collect(lab, tail), directory)
    except OSError as error:
        raise OperationFailed(
            "FG0416", f"cannot write {directory}", why=str(error), hint="name a writable directory"
        ) from error


def _write(bundle: LogBundle, directory: Path) -> tuple[list[str], list[str]]:
    redactor = LogRedactor(bundle.secrets)
    if bundle.problems:
        bundle.files["problems.txt"] = "\n".join(bundle.problems)
    for name, content in bundle.files.items():
        masked = redactor.document(content)
        text = masked if isinstance(masked, str) else json.dumps(masked, indent=2)
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text + "\n", encoding="utf-8", errors="replace")
    return sorted(bundle.files), [redactor.text(problem) for problem in bundle.problems]


def _collect(lab: Lab, tail: int) -> LogBundle:
    state = lab.state()
    adapters = Adapters(lab, state.runtime, state.owner)
    bundle = LogBundle()
    with bundle.part("status"):
        bundle.files["status.json"] = status_json(status(lab, lambda _: None))
    recorded = bundle.files["state.json"] = to_json(state)
    for record in recorded["resources"].values():  # a step can capture a Secret's value
        record.pop("captures", None)
    with bundle.part("all logs, because their secrets are unknown"):
        loaded = lab.load()
        bundle.secrets.update(_lab_secrets(loaded, adapters.files.within(loaded.environment.spec.root)))
        bundle.files["config.json"] = config(loaded)
        with bundle.part("services"):
            _collect_services(bundle, lab, tail)
        for cluster in (key.name for key in state.resources if key.kind == "cluster"):
            with bundle.part(f"cluster {cluster}"):
                for namespace in _namespaces(adapters, state, cluster):
                    with bundle.part(folder := f"clusters/{cluster}/{namespace}"):
                        _collect_namespace(bundle, adapters.kube(cluster), namespace, folder, tail)
    return bundle


def _lab_secrets(loaded: Loaded, files: Files) -> Iterator[bytes]:
    """Yield generated secrets, inputs, env file values and whatever `config show` masks."""
    spec = loaded.environment.spec
    yield from map(files.read, filter(files.exists, (secret_path(secret.name) for secret in spec.secrets)))
    whole = loaded.environment.model_dump(by_alias=True, mode="json")
    values = [*_masked_values("", whole, without_secrets(whole)), *loaded.inputs.items()]
    for path in filter(files.exists, (path for service in spec.services for path in service.env_file)):
        values += read_env_file(path, files)
    # Settings such as SITE=east or LOG=info only repeat a name, or are too short to be secret.
    names = [cluster.name for cluster in spec.clusters] + [service.name for service in spec.services]
    public = " ".join(names + [volume.target for service in spec.services for volume in service.volumes])
    for name, value in values:
        if is_secret_name(name) or (len(value) >= 6 and value not in public):
            yield value.encode("utf-8", "replace")


def _masked_values(key: str, value: object, shown: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping) and isinstance(shown, Mapping):
        for name, inner in value.items():
            yield from _masked_values(name, inner, shown[name])
    elif isinstance(value, list) and isinstance(shown, list):
        for pair in zip(value, shown, strict=True):
            yield from _masked_values(key, *pair)
    elif value != shown:
        before, _, after = str(shown).partition("***")
        yield key, str(value).removeprefix(before).removesuffix(after)


def _collect_services(bundle: LogBundle, lab: Lab, tail: int) -> None:
    services = observe_services(lab)
    layout, plain = LogStyle(0, timestamps=True, prefix=False), Style(coloured=False)
    for name, instance in services.live.items():
        with bundle.part(path := f"services/{name}.log"):
            lines = services.host.logs(instance, tail=tail)
            bundle.files[path] = "\n".join(log_line(line, layout, plain) for line in lines)


def _namespaces(adapters: Adapters, state: State, cluster: str) -> list[str]:
    """In an existing cluster, only namespaces that the lab uses."""
    if adapters.clusters.driver(cluster) is not Driver.EXISTING:
        return [found["metadata"]["name"] for found in adapters.kube(cluster).find("namespaces", None)]
    records = [record for key, record in state.resources.items() if key.cluster == cluster]
    used = {ref.namespace for record in records for ref in record.objects if ref.namespace}
    return sorted(used | {release.namespace for record in records for release in record.releases})


def _collect_namespace(bundle: LogBundle, kube: Kube, namespace: str, folder: str, tail: int) -> None:
    for secret in kube.find("secrets", namespace):
        data = secret.get("data") or {}
        bundle.secrets.update(
            base64.b64decode(data[key]) for key in data.keys() - {"ca.crt", "tls.crt", "namespace"}
        )
    if events := kube.find("events", namespace):
        bundle.files[f"{folder}/events.txt"] = "\n".join(sorted(map(_event_line, events)))
    for pod in kube.find("pods", namespace):
        name, pod_status = pod["metadata"]["name"], pod.get("status") or {}
        bundle.secrets.update(_literal_secrets(pod))
        bundle.files[f"{folder}/{name}/status.json"] = pod_status
        for container in (
            *pod_status.get("initContainerStatuses", ()),
            *pod_status.get("containerStatuses", ()),
        ):
            for suffix in ("", ".previous") if container.get("restartCount") else ("",):
                with bundle.part(path := f"{folder}/{name}/{container['name']}{suffix}.log"):
                    lines = kube.pod_log(
                        namespace, name, container=container["name"], tail=tail, previous=bool(suffix)
                    )
                    bundle.files[path] = "\n".join(lines)


def _literal_secrets(pod: Object) -> Iterator[bytes]:
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        yield from (
            v.get("value", "").encode() for v in container.get("env", ()) if is_secret_name(v["name"])
        )


def _event_line(event: Object) -> str:
    at = event.get("lastTimestamp") or event["metadata"].get("creationTimestamp")
    about = event.get("involvedObject") or {}
    subject = f"{about.get('kind')}/{about.get('name')}"
    return f"{at} {event.get('type')} {subject} {event.get('reason')}: {event.get('message')}"
