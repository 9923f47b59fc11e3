"""The state model and its JSON encoding.

The state holds what resource labels cannot: actions in progress, address allocations and manual stops.
"""

from base64 import b64decode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import field, replace
from ipaddress import ip_address, ip_network
from itertools import chain
from typing import Any

from forge.plan.applied_fields import fields_json, parse_fields
from forge.plan.faults import links
from forge.plan.faults.records import Fault
from forge.plan.fingerprint import keyed
from forge.plan.objects import CommandEdit, HelmRelease, ObjectRef, StepOutput
from forge.plan.values import Allocation, Key, Owner, Phase, Recorded, RecordPhase
from forge.state.faults import fault_json, parse_fault
from forge.state.migrations import API_VERSION, MIGRATIONS, VERSION, Migration, migrate
from praxis_frozen import Frozen

STOP = "stop"
"""The value of `Operation.command` that records a `praxis-forge stop` of the whole lab."""


class Operation(Frozen):
    """The last command that changed the lab.

    `at` is in Unix seconds. `outcome` is `running`, `done`, `failed` or `interrupted`; a killed command
    leaves `running`.
    """

    command: str
    at: float
    outcome: str = "running"


class Suspension(Frozen):
    """The record of a `suspend`: its Unix time, and the services and clusters that it froze."""

    at: float
    frozen: tuple[Key, ...]


class State(Frozen):
    """The recorded state of one lab.

    Attributes:
        generation: The number of times that the state has been written.
        runtime: The runtime's name, or empty until the first run.
        kept: The entries of `.forge/runtime` that predate the first `up`, which `down` leaves.
        faults: The active faults, which last until `fault restore`, `up` or the end of their duration.
        key: The lab's random HMAC key for fingerprints, which is stored in a file of its own.
        home, root: The state directory and the folder of forge.yaml at the last `up`; empty if unknown.
        file: The name of the lab file in `root`; empty if unknown.
        suspension: Set from the start of a `suspend` until the lab runs again.
        test_suffix: None unless tests started the lab. If kept data has its volumes' names, they get this
            suffix, and any `down` deletes them. Otherwise it is empty, and the lab is an ordinary one.
        older_than_tests: In a lab that tests started, the volumes, secrets and CAs that existed before.
        secret_inputs: The names of the secret inputs that the clusters may hold, by keyed hash.
    """

    owner: Owner
    generation: int = 0
    runtime: str = ""
    allocation: Allocation = field(default_factory=Allocation)
    resources: Mapping[Key, Recorded] = field(default_factory=dict)
    last_operation: Operation | None = None
    kept: tuple[str, ...] = ()
    faults: tuple[Fault, ...] = ()
    key: bytes = field(default=b"", repr=False, compare=False)
    home: str = ""
    root: str = ""
    suspension: Suspension | None = None
    file: str = ""
    test_suffix: str | None = None
    older_than_tests: tuple[Key, ...] = ()
    secret_inputs: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_stopped(self) -> bool:
        """Whether the lab is stopped: the last command that changed it was a successful `stop`."""
        last = self.last_operation
        return last is not None and (last.command, last.outcome) == (STOP, "done")

    def with_frozen_as_stopped(self) -> State:
        """Return the state with the resources that `suspend` froze marked as stopped on request.

        They look stopped, and that must not be reported as drift.
        """
        frozen = self.suspension.frozen if self.suspension else ()
        marked = {key: replace(self.resources[key], stopped=True) for key in frozen if key in self.resources}
        return replace(self, resources={**self.resources, **marked})

    def with_key(self, key: bytes) -> State:
        return replace(self, key=key, resources={k: keyed(r, key) for k, r in self.resources.items()})

    def with_record(self, record: Recorded) -> State:
        return replace(self, resources={**self.resources, record.key: keyed(record, self.key)})

    def without(self, key: Key) -> State:
        """Return the state without a resource's record, and without the fault that stopped or paused it.

        For a cluster, the records of its contents and the faults on its workloads are dropped too. Network
        and disk faults on the service or cluster itself stay.
        """
        gone = key.name if key.kind == "cluster" else None
        left = (
            {k: r for k, r in self.resources.items() if k.cluster != gone} if gone else dict(self.resources)
        )
        left.pop(key, None)
        held = tuple(f for f in self.faults if f.key != key and (gone is None or f.target.cluster != gone))
        return replace(self, resources=left, faults=held)

    @property
    def captures(self) -> dict[str, dict[str, str]]:
        """The values that steps have captured, by cluster and capture name.

        If two steps in a cluster capture the same name, the one that finished last wins.
        """
        found: dict[str, dict[str, str]] = {}
        records = [record for record in self.resources.values() if record.captures]
        for record in sorted(records, key=lambda r: (r.phase is RecordPhase.CREATED, r.at)):
            if record.key.cluster is not None:
                found.setdefault(record.key.cluster, {}).update(record.captures)
        return found

    def used_namespaces(self, cluster: str) -> list[str]:
        """The namespaces of the objects and releases that the lab has put in a cluster."""
        used: set[str] = set()
        for key, record in self.resources.items():
            if key.cluster == cluster:
                used.update(ref.namespace for ref in record.objects if ref.namespace)
                used.update(release.namespace for release in record.releases)
        return sorted(used)

    @property
    def secret_captures(self) -> set[str]:
        """The captured values that are secret, and the decoded form of those that are base64."""
        values = {value for record in self.resources.values() for value in record.secret_captures.values()}
        for value in tuple(values):
            with suppress(ValueError):
                values.add(b64decode(value, validate=True).decode())
        return values


def to_json(state: State) -> dict[str, Any]:
    """Encode a lab's state for the state file. It includes nothing that may be a secret."""
    operation = state.last_operation
    return {
        "apiVersion": API_VERSION,
        "version": VERSION,
        "generation": state.generation,
        "environment": state.owner.environment,
        "environmentId": state.owner.environment_id,
        "runtime": state.runtime,
        "kept": list(state.kept),
        **({"home": state.home, "root": state.root} if state.home else {}),
        **({"file": state.file} if state.file else {}),
        **({} if state.test_suffix is None else {"testSuffix": state.test_suffix}),
        **({"olderThanTests": list(map(str, state.older_than_tests))} if state.older_than_tests else {}),
        **({"secretInputs": dict(state.secret_inputs)} if state.secret_inputs else {}),
        **({"faults": [fault_json(fault) for fault in state.faults]} if state.faults else {}),
        **({"suspension": _suspension_json(state.suspension)} if state.suspension else {}),
        "network": {
            "subnet": state.allocation.subnet,
            "addresses": dict(state.allocation.addresses),
            **_pools_json(state.allocation),
            "blocks": dict(state.allocation.blocks),
            **({"ports": dict(state.allocation.ports)} if state.allocation.ports else {}),
            **({"ranges": dict(state.allocation.ranges)} if state.allocation.ranges else {}),
        },
        "resources": {str(key): record_json(record) for key, record in sorted(state.resources.items())},
        "lastOperation": None
        if operation is None
        else {"command": operation.command, "at": operation.at, "outcome": operation.outcome},
    }


def from_json(
    document: Any, path: str, *, version: int = VERSION, migrations: Mapping[int, Migration] = MIGRATIONS
) -> State:
    """Decode a state document, migrating it if needed. *path* is for error messages.

    Raises FG0202 for an unsupported version, and ValueError, KeyError or TypeError for a malformed document.
    """
    if not isinstance(document, dict):
        raise TypeError("not a JSON object")
    document = migrate(document, path, version, migrations)
    network = document["network"]
    operation = document["lastOperation"]
    return State(
        owner=Owner(str(document["environment"]), str(document["environmentId"])),
        generation=int(document["generation"]),
        runtime=str(document["runtime"]),
        kept=tuple(map(str, document.get("kept", ()))),
        home=str(document.get("home", "")),
        root=str(document.get("root", "")),
        file=str(document.get("file", "")),
        test_suffix=str(document["testSuffix"]) if "testSuffix" in document else None,
        older_than_tests=_keys(document.get("olderThanTests", [])),
        secret_inputs=_texts(document.get("secretInputs", {})),
        faults=tuple(map(parse_fault, document.get("faults", ()))),
        suspension=_suspension(document["suspension"]) if "suspension" in document else None,
        allocation=_allocation(network),
        resources={r.key: r for r in (_record(k, v) for k, v in document["resources"].items())},
        last_operation=None
        if operation is None
        else Operation(str(operation["command"]), float(operation["at"]), str(operation["outcome"])),
    )


def _suspension_json(suspension: Suspension) -> dict[str, Any]:
    return {"at": suspension.at, "frozen": list(map(str, suspension.frozen))}


def _suspension(value: Mapping[str, Any]) -> Suspension:
    return Suspension(float(value["at"]), _keys(value["frozen"]))


def _keys(values: list[Any]) -> tuple[Key, ...]:
    return tuple(Key.parse(str(key)) for key in values)


def _allocation(network: Mapping[str, Any]) -> Allocation:
    """Decode the subnet, addresses and ports in a state file's `network` section.

    Raises ValueError for an invalid address or range, because these are passed to other programs.
    """
    subnet = network["subnet"]
    more = {str(name): tuple(map(str, ranges)) for name, ranges in network.get("morePools", {}).items()}
    used = {name: (first, *more.pop(name, ())) for name, first in _texts(network.get("pools", {})).items()}
    found = Allocation(
        None if subnet is None else str(subnet),
        _texts(network["addresses"]),
        used,
        _texts(network.get("blocks", {})),
        {str(name): int(port) for name, port in network.get("ports", {}).items()},
        _texts(network.get("ranges", {})),
        reserved_pools=more,
    )
    for one in (*filter(None, [found.subnet]), *found.blocks.values(), *found.ranges.values()):
        ip_network(one)
    pools = chain(*found.pools.values(), *found.reserved_pools.values())
    ends = (end for pool in pools for end in pool.split("-", 1))
    for one in (*found.addresses.values(), *ends):
        ip_address(one)
    return found


def record_json(record: Recorded) -> dict[str, Any]:
    return {
        "phase": record.phase.value,
        "name": record.name,
        "fingerprint": record.fingerprint,
        "id": record.id,
        "at": record.at,
        "ready": record.ready,
        "stopped": record.stopped,
        **({"captures": dict(record.captures)} if record.captures and not record.secret else {}),
        **({"secretCaptures": sorted(record.captures)} if record.secret else {}),
        **({"objects": [_object_json(ref) for ref in record.objects]} if record.objects else {}),
        **({"releases": [[r.namespace, r.name] for r in record.releases]} if record.releases else {}),
        **({"expiresAt": record.expires_at} if record.expires_at is not None else {}),
        **({"outputs": list(map(list, record.outputs))} if record.key.traits.in_sequence else {}),
        **({"edits": list(map(_edit_json, record.edits))} if record.edits else {}),
        **({"lasting": list(record.lasting)} if record.lasting else {}),
        **({"refused": list(record.refused)} if record.refused else {}),
        **({"resume": True} if record.resume else {}),
        **({"dependsOn": list(map(str, record.depends_on))} if record.depends_on is not None else {}),
        **({"leftAs": record.left_as.value} if record.left_as else {}),
        **({"hasListened": True} if record.has_listened else {}),
        **({"isRepeat": True} if record.is_repeat else {}),
        **({"settings": record.settings} if record.settings else {}),
        **({"fields": fields_json(record.fields)} if record.fields is not None else {}),
        **({"mayHaveOldHash": True} if record.may_have_old_hash else {}),
        **({"pending": True} if record.pending else {}),
        **({"defaultedObjects": _defaulted(record.objects)} if record.objects else {}),
        **({"defaultedReleases": _defaulted(record.releases)} if record.releases else {}),
    }


def _defaulted(items: tuple[ObjectRef | HelmRelease, ...]) -> list[int]:
    return [index for index, item in enumerate(items) if item.defaulted]


def _objects(record: Mapping[str, Any]) -> tuple[ObjectRef, ...]:
    """Decode the Kubernetes object references of a resource's record in the state file."""
    refs = enumerate(map(_object, record.get("objects", ())))
    return tuple(replace(ref, defaulted=at in record["defaultedObjects"]) for at, ref in refs)


def _object_json(ref: ObjectRef) -> list[object]:
    exempt = [list(ref.ignored), list(ref.placeholders)] if ref.ignored or ref.placeholders else []
    return [*ref.address, ref.uid, ref.generation, ref.fields, *exempt]


def _object(value: list[Any]) -> ObjectRef:
    api_version, kind, namespace, name, uid, generation, *rest = value
    names = (str(api_version), str(kind), str(namespace), str(name), str(uid))
    ignored, placeholders = (tuple(map(str, pointers)) for pointers in rest[1:] or ((), ()))
    fields = str(rest[0]) if rest else ""
    return ObjectRef(*names, int(generation), fields, ignored=ignored, placeholders=placeholders)


def _edit_json(edit: CommandEdit) -> dict[str, Any]:
    return {
        "appliedBy": edit.applied_by,
        "object": _object_json(edit.ref),
        "paths": list(map(list, edit.paths)),
        "digest": edit.digest,
    }


def _edit(value: Mapping[str, Any]) -> CommandEdit:
    paths = tuple(tuple(map(str, path)) for path in value["paths"])
    return CommandEdit(str(value["appliedBy"]), _object(value["object"]), paths, str(value["digest"]))


def _lists(value: Mapping[str, tuple[str, ...]]) -> dict[str, list[str]]:
    return {name: list(items) for name, items in value.items()}


def _texts(value: Mapping[Any, Any]) -> dict[str, str]:
    return {str(k): str(v) for k, v in value.items()}


def _record(key: str, value: Mapping[str, Any]) -> Recorded:
    if Key.parse(key).kind == links.KIND:
        _ = links.decode(value["settings"])  # raises for a damaged one
    return Recorded(
        key=Key.parse(key),
        phase=RecordPhase(value["phase"]),
        name=str(value["name"]),
        fingerprint=str(value["fingerprint"]),
        id=str(value["id"]),
        at=float(value["at"]),
        ready=bool(value["ready"]),
        stopped=bool(value["stopped"]),
        captures=_texts(value.get("captures", {})),
        secret="secretCaptures" in value,
        objects=_objects(value),
        releases=tuple(
            HelmRelease(str(namespace), str(name), index in value.get("defaultedReleases", ()))
            for index, (namespace, name) in enumerate(value.get("releases", ()))
        ),
        outputs=tuple(StepOutput(str(kind), str(name)) for kind, name in value.get("outputs", ())),
        resume=bool(value.get("resume")),
        settings=str(value.get("settings", "")),
        fields=parse_fields(dict(value["fields"])) if "fields" in value else None,
        may_have_old_hash=bool(value.get("mayHaveOldHash")),
        pending=bool(value.get("pending")),
        expires_at=None if value.get("expiresAt") is None else float(value["expiresAt"]),
        edits=tuple(map(_edit, value.get("edits", ()))),
        lasting=tuple(map(str, value.get("lasting", ()))),
        refused=tuple(map(str, value.get("refused", ()))),
        depends_on=_keys(value["dependsOn"]) if "dependsOn" in value else None,
        has_listened=bool(value.get("hasListened")),
        is_repeat=bool(value.get("isRepeat")),
        left_as=Phase(value["leftAs"]) if "leftAs" in value else None,
    )


def _pools_json(allocation: Allocation) -> dict[str, object]:
    """The first range of a pool in use is stored under `pools`, and all others under `morePools`."""
    more = {name: pool[1:] for name, pool in allocation.pools.items() if pool[1:]} | {
        **allocation.reserved_pools
    }
    first = {name: pool[0] for name, pool in allocation.pools.items()}
    return {"pools": first, **({"morePools": _lists(more)} if more else {})}
