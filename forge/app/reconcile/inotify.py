"""Warn before KIND nodes start if the kernel's inotify limit looks too low for them."""

from forge.app.reconcile.prepare import PreparedPlan
from forge.host.system import machine
from forge.plan.clusters.kind_config import kind_nodes
from forge.plan.reports import doctor
from forge.plan.resources import Driver


def inotify_warning(prepared: PreparedPlan) -> str:
    """Return the warning with its `sysctl` command, or "". The need is an estimate, so it stops nothing."""
    clusters = prepared.desired_state.clusters
    planned = [clusters[a.change.key] for a in prepared.plan.actions if a.change.key in clusters]
    if not any(cluster.driver is Driver.KIND for cluster in planned):
        return ""
    nodes = kind_nodes(prepared.desired_state.spec.spec.clusters)
    warning = doctor.inotify_warning(machine.sysctl("fs.inotify.max_user_instances"), nodes)
    return "" if not warning or prepared.host.other_machine() else warning
