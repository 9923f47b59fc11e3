"""End one recorded fault, as an action of `up` or of `fault restore`."""

from forge.app.journal import Journal
from forge.app.reconcile.link_sync import LinkSync
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.values import Key
from forge.threads import IMPORT_LOCK


def restore_fault(
    journal: Journal, links: LinkSync, key: Key, context: ApplyContext, *, faults_remain: bool = False
) -> None:
    """End a fault that needs no service to be started: one on traffic, on a disk, or inside a cluster.

    *faults_remain* is True if other faults stay active, which may keep the target from becoming ready.
    """
    with IMPORT_LOCK:
        from forge.app.faults.kind import RestoreContext
        from forge.app.faults.kinds import KINDS

    for fault in journal.state.faults:
        if fault.key == key:
            KINDS[fault.mode].restore(fault, RestoreContext(journal, links, context, faults_remain))
