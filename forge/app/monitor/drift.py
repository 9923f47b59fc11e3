"""Read a lab's drift and dependencies. This renders every step, so it is the monitor's most costly read."""

from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import replace

from forge.app.adapters import Adapters
from forge.app.lab import LocatedLab
from forge.app.monitor.clusters import KINDS
from forge.app.run_options import RunOptions
from forge.app.status import status
from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.reports.status import LabStatus
from forge.plan.values import Desired, Key, Phase, Recorded
from forge.stack.objects.drift import observe_objects
from forge.state.model import State
from praxis_frozen import Frozen

type Edit = tuple[str, ObjectRef, Key, bool]
"""A workload that was changed outside Forge: its cluster, ref and step, and whether it was deleted."""


class Drift(Frozen):
    """How the running lab differs from forge.yaml.

    Attributes:
        desired: The resources that forge.yaml describes.
        found: The drift messages of each resource that has any.
        edited: The workloads that were changed or deleted outside Forge.
        records: The lab's records when this was read.
    """

    desired: Mapping[Key, Desired]
    found: Mapping[Key, tuple[str, ...]]
    edited: tuple[Edit, ...]
    records: Mapping[Key, Recorded]

    def still_true_of(self, state: State) -> Drift:
        """Return the drift of the resources that no command has applied or removed since it was read."""
        same = {
            key for key in (*self.found, *self.records) if self.records.get(key) == state.resources.get(key)
        }
        found = {key: texts for key, texts in self.found.items() if key in same}
        return replace(self, found=found, edited=tuple(edit for edit in self.edited if edit[2] in same))


def read_drift(lab: LocatedLab, state: State) -> Drift:
    with closing(Adapters(lab, state.runtime, state.owner)) as adapters:
        report = status(lab, lambda _: None, RunOptions(open_adapters=lambda *_: adapters))
        edited = tuple(_edited(report, adapters))
    found = {row.key: row.drift for row in report.rows if row.drift}
    desired = {row.key: row.desired for row in report.rows if row.desired}
    return Drift(desired, found, edited, state.resources)


def _edited(report: LabStatus, adapters: LabAdapters) -> Iterator[Edit]:
    """Yield each applied workload that was changed or deleted outside Forge.

    `status` reports drift only for a whole step, which may have applied many workloads, so each is checked
    here.
    """
    held = faulted_uids(report.faults)
    clusters = (row.live for row in report.rows if row.key.kind == "cluster" and row.live)
    running = {live.key.name for live in clusters if live.phase is Phase.RUNNING}
    for row in report.rows:
        is_modified = row.drift and (row.live is None or row.live.fingerprint is None)
        if is_modified and row.recorded and (cluster := row.key.cluster or "") in running:
            refs = [r for r in row.recorded.objects if (r.api_version, r.kind) in KINDS and r.uid not in held]
            now = observe_objects(adapters.kube(cluster), refs)
            for ref in refs:
                if ref.uid and not (ref in now and ref.is_unchanged(now[ref])):
                    yield cluster, ref, row.key, ref not in now


def dependencies(desired: Mapping[Key, Desired]) -> tuple[tuple[str, str], ...]:
    """Return the dependencies among the lab's clusters and services, as (dependent, dependency) ID pairs.

    An ID looks like `service/db`. A resource inside a cluster counts as that cluster.
    """
    pairs = ((item_of(one.key), item_of(need.key)) for one in desired.values() for need in one.needs)
    return tuple(sorted({(one, other) for one, other in pairs if one and other and one != other}))


def item_of(key: Key) -> str:
    """Return the id of the cluster or service that a resource belongs to, or "" if there is none."""
    return f"cluster/{key.cluster}" if key.cluster else str(key) if key.kind in ("cluster", "service") else ""
