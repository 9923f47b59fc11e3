"""`export logs`: collect a lab's state, events and logs, and write them with secrets masked.

A broken part is listed in problems.txt and the rest is still exported. Logs are left out when the secrets
that they may contain cannot be read.
"""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from forge.app.adapters import Adapters, namespaces
from forge.app.lab import LocatedLab, require_running
from forge.app.live_services import observe_services
from forge.app.logs.custom_resources import custom_kinds, custom_resources
from forge.app.secrets import add_cluster_secrets, add_running_clusters, add_service_values, lab_secrets
from forge.app.status import status
from forge.app.systems import system_of
from forge.errors import ForgeError, OperationFailed, UsageError
from forge.host.ignored_folders import make_ignored_folder
from forge.plan.faults.records import POD, FaultTarget, parse
from forge.plan.interfaces.host import LINES_LOST
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef
from forge.plan.reports.status import ResourceStatus
from forge.plan.resources import Driver
from forge.plan.values import Key, RecordPhase
from forge.render.logs import LogStyle, log_line
from forge.render.status import status_json
from forge.render.style import Style
from forge.spec.redaction.origins import KnownValues
from forge.spec.redaction.values import without_secrets
from forge.spec.show import config
from forge.stack.pods.pod_containers import workload_of
from forge.state.model import State, to_json
from forge.threads import parallel_map

_REMOVED_TAIL = 1000


@dataclass
class LogBundle:
    """The files that `export logs` has collected so far.

    Attributes:
        files: Each file's text or JSON value, with secrets not yet masked, by relative path.
        known: The secret values to mask when the files are written.
        problems: A message for each part of the export that was skipped or shortened.
    """

    files: dict[str, object] = field(default_factory=dict, repr=False)
    known: KnownValues = field(default_factory=KnownValues)
    problems: list[str] = field(default_factory=list)

    @contextmanager
    def part(self, name: str) -> Iterator[None]:
        try:
            yield
        except ForgeError as error:
            self.problems.append(f"skipped {name}: {error.what}: {error.why}".removesuffix(": "))


def export_logs(
    lab: LocatedLab, directory: Path, tail: int, earlier: Mapping[str, object] | None = None
) -> tuple[list[str], list[str]]:
    """Write a lab's state, events and logs into an empty directory, with secrets masked.

    Return the names of the files, and a message for each part that was skipped or shortened. Each log is cut
    to *tail* lines. *earlier* holds more files to write, by relative path. Raises ForgeError if nothing can
    be written.
    """
    try:
        if directory.exists() and any(directory.iterdir()):
            raise UsageError(
                "FG0415", f"{directory} is not empty", hint="name a new directory", changed=False
            )
        bundle = _collect(lab, tail + 1)
        _cut_logs(bundle, tail)
        bundle.files.update(earlier or {})
        return _write(bundle, directory)
    except OSError as error:
        raise OperationFailed(
            "FG0416", f"cannot write {directory}", why=str(error), hint="name a writable directory"
        ) from error


def _cut_logs(bundle: LogBundle, tail: int) -> None:
    """Cut each log of the bundle to its last *tail* lines, and list each cut log among the problems.

    The logs were read with one line more than *tail*, so that a longer log can be detected.
    """
    for name, text in bundle.files.items():
        if not isinstance(text, str) or not name.endswith(".log") or name.endswith(".failed.log"):
            continue
        lines = text.removesuffix("\n").split("\n")
        if len(lines) > tail:
            bundle.files[name] = "\n".join(lines[-tail:])
            bundle.problems.append(f"cut {name} to its last {tail} lines; `export logs --tail N` keeps more")


def workload_logs(lab: LocatedLab, name: str) -> dict[str, object]:
    """Return the masked logs and status of the named workload's pods, by their path in a log bundle.

    *name* is a fault target such as CLUSTER/KIND/NAME. The result is empty if the pods cannot be read.
    """
    with suppress(ForgeError, ValueError):
        target, state = parse(name), lab.state()
        if Key("cluster", target.cluster) not in state.resources:
            return {}
        with closing(Adapters(lab, state.runtime, state.owner)) as adapters:
            bundle = LogBundle(known=lab_secrets(lab, lab.load(), state, adapters))
            if error := bundle.known.missing_inputs:
                return {f"removed/{target.cluster}/withheld.txt": f"{error.what}: {error.why}"}
            kube = adapters.kube(target.cluster)
            spaces = [target.namespace] if target.namespace else state.used_namespaces(target.cluster)
            add_cluster_secrets(bundle.known, kube, spaces)
            for namespace in spaces:
                folder = f"removed/{target.cluster}/{namespace}"
                for pod in kube.find("pods", namespace):
                    if _belongs_to(pod, target):
                        _collect_pod(bundle, kube, pod, folder, _REMOVED_TAIL)
        masker = bundle.known.redactor()
        return {path: masker.document(content) for path, content in bundle.files.items()}
    return {}


def _belongs_to(pod: Object, target: FaultTarget) -> bool:
    """Return True if a pod is the fault's target, or one of the pods of the targeted workload."""
    if target.kind == POD:
        return bool(pod["metadata"]["name"] == target.name)
    return workload_of(pod) == (target.kind, target.name)


def _write(bundle: LogBundle, directory: Path) -> tuple[list[str], list[str]]:
    make_ignored_folder(directory)
    redactor = bundle.known.redactor()
    if bundle.problems:
        bundle.files["problems.txt"] = "\n".join(bundle.problems)
    for name, content in bundle.files.items():
        masked = redactor.document(content)
        text = masked if isinstance(masked, str) else json.dumps(masked, indent=2)
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text + "\n", encoding="utf-8", errors="replace")
    return sorted(bundle.files), [redactor.text(problem) for problem in bundle.problems]


def _collect(lab: LocatedLab, tail: int) -> LogBundle:
    state = lab.state()
    adapters = Adapters(lab, state.runtime, state.owner)
    bundle = LogBundle()
    found = None
    unread = {key.name for key in state.resources if key.kind == "cluster"}
    with bundle.part("status and service logs"):
        found = status(lab, lambda _: None)
    recorded = bundle.files["state.json"] = to_json(state)
    # Any value that a step has captured may be confidential, so none is exported.
    for record in recorded["resources"].values():
        record.pop("captures", None)
    # These logs were masked when they were written, so they are safe even if the secrets cannot be read.
    for log in lab.state_dir.glob("logs/*.failed.log"):
        bundle.files[f"logs/{log.name}"] = log.read_text(encoding="utf-8", errors="replace").rstrip("\n")
    with bundle.part("all logs, because their secrets are unknown"):
        loaded = lab.load()
        bundle.known = lab_secrets(lab, loaded, state, adapters)
        if system_of(lab).traits.is_declared:
            bundle.files["config.json"] = config(loaded, known=bundle.known)
        with bundle.part("services"):
            if found is not None:
                _collect_services(bundle, lab, found.rows, tail)
        for cluster in sorted(unread):
            if missing := bundle.known.missing_inputs:
                bundle.problems.append(f"skipped cluster {cluster}: {missing.what}: {missing.why}")
                continue
            with bundle.part(f"cluster {cluster}"):
                require_running(state, cluster)
                for namespace in _namespaces(adapters, state, cluster):
                    with bundle.part(folder := f"clusters/{cluster}/{namespace}"):
                        _collect_namespace(bundle, adapters.kube(cluster), namespace, folder, tail)
            with bundle.part(f"the nodes and applied objects of cluster {cluster}"):
                _collect_cluster(bundle, adapters, state, cluster, tail)
                unread.remove(cluster)
            if any(key.kind == "step" and key.cluster == cluster for key in state.resources):
                with bundle.part(f"the custom resources of cluster {cluster}"):
                    _collect_custom_resources(bundle, adapters, state, cluster)
        if unread:  # a service may have logged a Secret of a cluster that is withheld
            add_running_clusters(bundle.known, state, adapters)
    if found is not None:
        rows = tuple(_without_reasons(row, unread) for row in found.rows)
        bundle.files["status.json"] = status_json(replace(found, rows=rows))
    return bundle


def _without_reasons(row: ResourceStatus, clusters: Collection[str]) -> ResourceStatus:
    """Return a status without the messages of those clusters' objects, which may quote an unknown secret."""
    cluster = row.key.name if row.key.kind == "cluster" else row.key.cluster
    return replace(row, health_detail="", remarks=()) if cluster in clusters else row


def _collect_cluster(bundle: LogBundle, adapters: Adapters, state: State, cluster: str, tail: int) -> None:
    """Add a cluster's node logs and the status of its applied objects to the bundle.

    A kubelet's log may quote a pod's variables, so it is added only once the cluster's secrets have been read
    for masking. A node's console log needs no secrets, and a cluster whose creation did not finish has no
    secrets.
    """
    logs = {}
    if adapters.clusters.driver(cluster) is Driver.KIND:
        for name, text in adapters.clusters.node_logs(cluster, tail).items():
            logs[f"nodes/{name}"] = text
    bundle.files |= {path: text for path, text in logs.items() if path.endswith("/serial.log")}
    contents = [record for key, record in state.resources.items() if key.cluster == cluster]
    if contents or state.resources[Key("cluster", cluster)].phase is not RecordPhase.CREATING:
        require_running(state, cluster)
        add_cluster_secrets(bundle.known, adapters.kube(cluster), namespaces(adapters, state, cluster))
    bundle.files |= logs
    by_step = {}
    for record in contents:
        if record.objects:
            by_step[str(record.key)] = parallel_map(
                partial(_object_state, adapters.kube(cluster)), record.objects, 8
            )
    if by_step:
        bundle.files[f"clusters/{cluster}/objects.json"] = by_step


def _collect_custom_resources(bundle: LogBundle, adapters: Adapters, state: State, cluster: str) -> None:
    """Add a cluster's custom resources. In an existing cluster, only those of the lab and its namespaces."""
    require_running(state, cluster)
    kube = adapters.kube(cluster)
    add_cluster_secrets(bundle.known, kube, namespaces(adapters, state, cluster))
    is_shared = adapters.clusters.driver(cluster) is Driver.EXISTING
    own = {ref.uid for record in state.resources.values() for ref in record.objects}
    for kind, has_namespace in custom_kinds(kube).items():
        with bundle.part(path := f"clusters/{cluster}/custom-resources/{kind}.json"):
            spaces = state.used_namespaces(cluster) if is_shared and has_namespace else [""]
            if found := custom_resources(
                kube, kind, spaces, own if is_shared and not has_namespace else None
            ):
                bundle.files[path] = found


def _object_state(kube: Kube, ref: ObjectRef) -> Object:
    """Return a Kubernetes object's name, generation and status, for the log bundle.

    Its spec and data are left out, because they may hold secrets that Forge cannot recognize.
    """
    name = {"apiVersion": ref.api_version, "kind": ref.kind, "namespace": ref.namespace, "name": ref.name}
    live = kube.get(*ref.address)
    if live is None:
        return {**name, "exists": False}
    generation = live["metadata"].get("generation")
    return {**name, "exists": True, "generation": generation, "status": without_secrets(live.get("status"))}


def _collect_services(bundle: LogBundle, lab: LocatedLab, rows: Sequence[ResourceStatus], tail: int) -> None:
    services = observe_services(lab)
    layout, plain = LogStyle(0, timestamps=True, prefix=False), Style(coloured=False)
    current = {row.key: row for row in rows if _is_current(row)}
    for name, instance in services.live.items():
        path = f"services/{name}.log"
        if (row := current.get(instance.key)) is None:
            why = "it was started with other settings or inputs, so its secrets are unknown"
            bundle.problems.append(f"skipped {path}: {why}")
            continue
        if row.desired is not None:
            add_service_values(bundle.known, {row.key: row.desired})
        with bundle.part(path):
            lines = services.host.logs(instance, tail=tail)
            text = bundle.files[path] = "\n".join(log_line(line, layout, plain) for line in lines)
            if LINES_LOST in text:
                bundle.problems.append(f"{path} lacks older lines, which log rotation has deleted")


def _is_current(row: ResourceStatus) -> bool:
    return bool(row.desired and row.live and row.desired.fingerprint in ("", row.live.fingerprint))


def _namespaces(adapters: Adapters, state: State, cluster: str) -> list[str]:
    """Return the namespaces of a cluster whose logs and events are exported.

    That is all of them, except in a cluster that Forge did not create, where only the lab's own are exported.
    """
    if adapters.clusters.driver(cluster) is not Driver.EXISTING:
        return [found["metadata"]["name"] for found in adapters.kube(cluster).find("namespaces", None)]
    return state.used_namespaces(cluster)


def _collect_namespace(bundle: LogBundle, kube: Kube, namespace: str, folder: str, tail: int) -> None:
    add_cluster_secrets(bundle.known, kube, [namespace])
    if events := kube.find("events", namespace):
        bundle.files[f"{folder}/events.txt"] = "\n".join(sorted(map(_event_line, events)))
    for pod in kube.find("pods", namespace):
        _collect_pod(bundle, kube, pod, folder, tail)


def _collect_pod(bundle: LogBundle, kube: Kube, pod: Object, folder: str, tail: int) -> None:
    name, namespace, pod_status = (
        pod["metadata"]["name"],
        pod["metadata"]["namespace"],
        pod.get("status") or {},
    )
    bundle.files[f"{folder}/{name}/status.json"] = pod_status
    for container in (*pod_status.get("initContainerStatuses", ()), *pod_status.get("containerStatuses", ())):
        for suffix in ("", ".previous") if container.get("restartCount") else ("",):
            with bundle.part(path := f"{folder}/{name}/{container['name']}{suffix}.log"):
                lines = kube.pod_log(
                    namespace, name, container=container["name"], tail=tail, previous=bool(suffix)
                )
                bundle.files[path] = "\n".join(lines)


def _event_line(event: Object) -> str:
    at = event.get("lastTimestamp") or event["metadata"].get("creationTimestamp")
    about = event.get("involvedObject") or {}
    subject = f"{about.get('kind')}/{about.get('name')}"
    return f"{at} {event.get('type')} {subject} {event.get('reason')}: {event.get('message')}"
