"""Apply network links and faults (latency, loss, cuts) on the embedded runtime.

The impairments are written to files that the supervisor and each cluster's daemon read.
"""

import json
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from forge import atomic
from forge.embedded.lb import encounters, impairments, partition
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import host_link
from forge.embedded.process.kernel.socket_calls import FOREIGN_LISTENER, why_unsupported
from forge.embedded.process.spec import OPT_OUT
from forge.embedded.process.wire import SupervisorPaths
from forge.errors import OperationFailed, ToolMissing
from forge.host.clusters import embedded_faults
from forge.host.embedded import host_peer, refusals
from forge.host.embedded.call_watch import EmbeddedCallWatch
from forge.plan.faults.links import END_KINDS, Paths, Refusal, Topology
from forge.plan.faults.records import HOST
from forge.plan.impairment import CLEAR
from forge.plan.interfaces.calls import CallWatch
from forge.plan.values import Key
from forge.spec.model import Environment


class EmbeddedLinks:
    def __init__(self, state_dir: Path) -> None:
        self._state_dir = state_dir.absolute()
        self._supervisor = SupervisorPaths(self._state_dir / "runtime" / ".supervisor")
        self._client = SupervisorClient(self._supervisor.folder)

    def prepare(self, paths: Paths) -> None:
        names = {end.name for pair in _between_services(paths) for end in pair}
        if not names:
            return
        report = self._report()
        unseen = [f"service {name}: {why}" for name, why in report["unseen"].items() if name in names]
        bypasses = _bypasses(report, paths)
        unseen += bypasses.values()
        why = report.get("error") or "; ".join(unseen)
        if why:
            what = "cannot impair the traffic between two services"
            hint = "connect to the service by its name" if bypasses else _hint()
            raise ToolMissing("FG0795", what, why=why, hint=hint, changed=False)

    def prepare_host(self, wanted: Topology, service: Key, *, is_cut: bool) -> list[str]:  # noqa: ARG002 - the supervisor uses service names
        return host_peer.prepare(self._client, service, is_cut=is_cut)

    def should_hold_at_target(self, wanted: Topology, target: Key) -> bool:  # noqa: ARG002 - the relays outlast a restart
        return False

    def apply(self, wanted: Topology, verify: Collection[Key]) -> None:  # noqa: ARG002 - everything is rewritten
        clusters = embedded_faults.embedded_clusters(self._state_dir)
        texts = {name: json.dumps(self._peers(Key("cluster", name), wanted)) for name in clusters}
        embedded_faults.publish(self._state_dir, texts, impairments.WANTED, impairments.APPLIED)
        paths = _service_paths(wanted)
        if not self._supervisor.folder.is_dir() or not (paths or self._supervisor.links.exists()):
            return
        try:
            if paths:
                atomic.write(self._supervisor.links, json.dumps(paths).encode())
            else:
                self._supervisor.links.unlink()
        except OSError as error:
            raise OperationFailed(
                "FG0827", f"cannot write {self._supervisor.links}", why=str(error)
            ) from error
        self._client.links(reload=True)

    def drift(self, wanted: Topology) -> Mapping[frozenset[Key], str]:
        found = self._service_drift(wanted)
        for name in embedded_faults.embedded_clusters(self._state_dir):
            own, folder = Key("cluster", name), embedded_faults.data_folder(self._state_dir, name)
            is_running = embedded_faults.daemon_pid(self._state_dir, name) is not None
            known = [
                _read(folder / file)
                for file in (impairments.WANTED, *([impairments.APPLIED] if is_running else ()))
            ]
            for peer, settings in self._peers(own, wanted).items():
                if any(one.get(peer) != settings for one in known):
                    found[frozenset((own, Key.parse(peer)))] = f"the relays of cluster {name} do not apply it"
        return found

    def has_met_traffic(self, wanted: Topology, paths: Paths, since: float) -> bool:  # noqa: ARG002 - the relays know
        for pair in paths:
            for own, peer in (pair, reversed(pair)):
                if own.kind != "cluster":
                    continue
                folder = embedded_faults.data_folder(self._state_dir, own.name)
                if encounters.has_happened(folder, str(peer), since):
                    return True
        pairs = {frozenset(map(_name, pair)) for pair in _in_supervisor(paths)}
        report = self._report() if pairs else {}
        return any(frozenset(names) in pairs and at >= since for *names, at in report.get("used", ()))

    def prepare_refusal(self, wanted: Topology, refusal: Refusal) -> list[str]:  # noqa: ARG002 - the supervisor uses service names
        what = f"cannot refuse the connections to {refusal.target}"
        clusters = ", ".join(peer.name for peer in refusal.peers if peer.kind == "cluster")
        of_pods = f"the embedded runtime cannot refuse the connections of the pods in {clusters}"
        report = self._report()
        why = refusals.why_escaped(refusal, report)
        if why or (clusters and not refusal.is_for_all):
            hint = _hint()
            with_host = replace(refusal, peers=(*refusal.peers, HOST))
            if why and not refusals.why_escaped(with_host, report):
                peers = " ".join(f"--peer {peer.name}" for peer in with_host.peers)
                hint = f"refuse this machine too, with {peers}"
            raise ToolMissing("FG0795", what, why=why or of_pods, hint=hint, changed=False)
        if why := self._why_pods_are_spared(refusal):
            hint = (
                "stop or pause the service, run the lab on Docker, or name the services to refuse with --peer"
            )
            raise ToolMissing("FG0795", what, why=why, hint=hint, changed=False)
        if HOST in refusal.peers:
            host_peer.prepare(self._client, refusal.target, is_cut=True)
        return []

    def _why_pods_are_spared(self, refusal: Refusal) -> str:
        """Return a reason if pods call the target of a refusal that is meant for them too, or else ""."""
        clusters = [peer.name for peer in refusal.peers if peer.kind == "cluster"]
        target = self._client.status(refusal.target.name) if clusters else None
        if target is None or not target.address:
            return ""
        for cluster in clusters:
            if embedded_faults.pods_have_called(self._state_dir, cluster, target.address):
                return f"pods in {cluster} call it, and the embedded runtime cannot refuse their connections"
        return ""

    def refusal_lapse(self, wanted: Topology, refusal: Refusal) -> str:  # noqa: ARG002 - the supervisor knows
        report = self._report()
        why = refusals.why_escaped(refusal, report) or refusals.why_not_applied(refusal, report)
        return why or self._why_pods_are_spared(refusal)

    def has_refused(self, wanted: Topology, refusal: Refusal, since: float) -> bool:  # noqa: ARG002 - the supervisor knows
        pairs = {(caller, refusal.target.name) for caller in refusals.callers(refusal)}
        return any(tuple(pair) in pairs and at >= since for *pair, at in self._report().get("refused", ()))

    def watch_calls(self, wanted: Topology) -> AbstractContextManager[CallWatch]:
        ends = [key for key in wanted.names if key.kind in END_KINDS]
        return nullcontext(EmbeddedCallWatch(self._client, ends))

    def _service_drift(self, wanted: Topology) -> dict[frozenset[Key], str]:
        paths = _in_supervisor(wanted.paths)
        report = self._report() if paths else {}
        if "paths" not in report:
            return {}
        found = _bypasses(report, paths)
        settings = _service_paths(wanted)
        for sender, receiver in paths:
            pair = frozenset((sender, receiver))
            if (
                report["paths"].get(_name(sender), {}).get(_name(receiver))
                != settings[_name(sender)][_name(receiver)]
            ):
                found[pair] = "the supervisor does not apply it"
            for end in pair:
                if end == HOST:
                    continue
                if HOST in pair and (problem := report.get("host", {}).get(end.name)):
                    found[pair] = problem
                if end.name in report["unseen"]:
                    found[pair] = f"traffic of {end} is not seen: {report['unseen'][end.name]}"
        return found

    def _report(self) -> dict[str, Any]:
        return self._client.links() or {"unseen": {}, "error": "the lab's supervisor is not running"}

    def _peers(self, own: Key, wanted: Topology) -> dict[str, Any]:
        peers = sorted({end for pair in wanted.paths if own in pair for end in pair} - {own})
        return {
            str(peer): {
                **self._processes(peer),
                "in": asdict(wanted.paths.get((peer, own), CLEAR)),
                "out": asdict(wanted.paths.get((own, peer), CLEAR)),
            }
            for peer in peers
        }

    def _processes(self, peer: Key) -> dict[str, str]:
        if peer.kind == "cluster":
            folder = embedded_faults.data_folder(self._state_dir, peer.name) / partition.PROCESSES
            return {"records": str(folder), "process": ""}
        return {"records": str(self._supervisor.services), "process": peer.name}


def rejection(link: str, paths: Paths, spec: Environment) -> ToolMissing | None:
    """Return an error if the embedded runtime cannot impair a *link* between two services, or else None.

    It cannot if this machine lacks the means to intercept a service's connections, or if one of the services
    has opted out of that.
    """
    direct = {service.name for service in spec.spec.services if str(service.env.get(OPT_OUT)) == "1"}
    for pair in _between_services(paths):
        opted_out = [f"service {end.name} sets {OPT_OUT}" for end in pair if end.name in direct]
        why = why_unsupported() or "; ".join(opted_out)
        if why:
            return ToolMissing("FG0795", f"cannot apply {link}", why=why, hint=_hint(), changed=False)
    return None


def _hint() -> str:
    if why_unsupported() not in ("", FOREIGN_LISTENER):
        return "in a container, add the capability SYS_PTRACE; or use --runtime docker"
    return "see `praxis-forge explain FG0795`, or use --runtime docker"


def _bypasses(report: Mapping[str, Any], paths: Paths) -> dict[frozenset[Key], str]:
    """Return a warning for each pair of services in *paths* whose traffic escapes its impairment.

    That happens if one service connects to the other at localhost instead of by its name.
    """
    wanted = set(map(frozenset, paths))
    found = {}
    for sender, receiver, port in report.get("localhost", ()):
        pair = frozenset((Key("service", sender), Key("service", receiver)))
        if pair in wanted:
            found[pair] = f"service {sender} reaches {receiver} at localhost:{port} instead of by its name"
    return found


def why_services_cannot_link() -> str:
    """Return why this machine cannot impair the traffic between two embedded services, or "" if it can."""
    return why_unsupported()


def _between_services(paths: Paths) -> Paths:
    return {pair: how for pair, how in paths.items() if pair[0].kind == pair[1].kind == "service"}


def _in_supervisor(paths: Paths) -> Paths:
    """Return the impairments that the supervisor applies: between services, or with this machine."""
    return {pair: how for pair, how in paths.items() if HOST in pair} | dict(_between_services(paths))


def _name(end: Key) -> str:
    return host_link.HOST if end == HOST else end.name


def _service_paths(wanted: Topology) -> dict[str, dict[str, dict[str, float]]]:
    paths: dict[str, dict[str, dict[str, float]]] = {}
    for (sender, receiver), how in _in_supervisor(wanted.paths).items():
        paths.setdefault(_name(sender), {})[_name(receiver)] = asdict(how)
    for refusal in wanted.refusals:
        for caller in refusals.callers(refusal):
            paths.setdefault(caller, {}).setdefault(refusal.target.name, {})["refuses"] = True
    return paths


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_bytes()))
    except OSError, ValueError, TypeError:
        return {}
