"""The system under test: a lab, an attached Compose project or an attached kind cluster.

base      the interface, `System`, and its implementation for a lab
attached  the implementations for a Compose project and a kind cluster

`system_of` returns the one in use. Its `Traits` say what Forge may do, and mostly tell a lab from an
attachment. Restoring faults, observing and the choice of `Rounds` still check for an attachment themselves.
"""

from forge.app.lab import LocatedLab
from forge.app.systems.base import OWN_LAB, System
from forge.threads import IMPORT_LOCK


def system_of(lab: LocatedLab) -> System:
    """Return the system that commands in this folder act on."""
    attachment = lab.attachment
    if attachment is None:
        return OWN_LAB
    with IMPORT_LOCK:
        from forge.app.systems.attached import ComposeProject, KindCluster

    return KindCluster(lab, attachment) if attachment.is_cluster else ComposeProject(lab, attachment)
