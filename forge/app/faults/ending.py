"""End one recorded fault, as an action of `up` or of `fault restore`."""

from __future__ import annotations

import threading
from functools import partial

from forge.app.faults import workloads as workload_faults
from forge.app.reconcile.executor import retry_transient
from forge.app.reconcile.journal import Journal
from forge.app.reconcile.link_sync import LinkSync
from forge.plan.faults import Fault
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.values import Key
from forge.stack.drift import observe_objects

_freeing = threading.Lock()
"""Without it, two faults that end together would each leave a shared volume to the other."""


def restore_fault(
    journal: Journal, links: LinkSync, key: Key, context: ApplyContext, *, faults_remain: bool = False
) -> None:
    """End a fault of a workload, a disk or the network. A workload's change is recorded, and is no drift."""
    for fault in (f for f in journal.state.faults if f.key == key):
        if fault.traffic is not None:
            links.end(fault)
            continue
        if fault.volumes:
            _free_disks(journal, fault, context)
            continue
        restore = partial(workload_faults.restore, fault, context, faults_remain=faults_remain)
        if retry_transient(restore, context) is not None:
            records = journal.state.resources.values()
            refs = {ref for record in records for ref in record.objects if ref.uid == fault.uid}
            journal.refresh_objects(observe_objects(context.kube(fault.target.cluster), refs))
        journal.remove_fault(fault)


def _free_disks(journal: Journal, fault: Fault, context: ApplyContext) -> None:
    """End a `disk-full`. A volume that services share stays full until the last of their faults ends."""
    with _freeing:
        records = journal.state.resources
        keys = records.keys() & fault.volumes
        for other in journal.state.faults:
            if other.name != fault.name:
                keys -= set(other.volumes)
        observed = context.host.observe(context.owner, {key: records[key].name for key in keys})
        for key in keys & observed.keys():
            if observed[key].size:
                context.host.disks.free(observed[key])
        journal.remove_fault(fault)
