"""Decide when to issue the certificates whose names contain templates, such as a captured address.

Other certificates precede every stack. One that includes a captured address has to wait for the capture. In
each cluster, it is issued before the first step that the capture does not depend on.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from forge.errors import UsageError
from forge.plan.resources import LeafResource, LeafSecretResource
from forge.plan.values import Desired, Key, Need


def late_keys(desired: Mapping[Key, Desired]) -> list[Key]:
    """Return the keys of the certificates whose names contain templates, and of their Secrets.

    The keys of the Kubernetes Secrets that hold such certificates come first.
    """
    leaves = [key for key, d in desired.items() if isinstance(d.resource, LeafResource) and d.resource.reads]
    secrets = [
        key
        for key, d in desired.items()
        if isinstance(d.resource, LeafSecretResource) and Key("certificate", d.resource.leaf) in leaves
    ]
    return [*secrets, *leaves]


def with_late_certificates(desired: Mapping[Key, Desired], steps: Sequence[Key]) -> dict[Key, Desired]:
    """Make each cluster's earliest possible step wait for the certificates with templated names.

    That is the first step on which the certificate does not itself depend. Raises UsageError FG0823 for a
    cycle.
    """
    ordered = dict(desired)
    for key in late_keys(desired):
        before = _needed_by(key, ordered)
        if key in before:
            raise UsageError(
                "FG0823",
                f"{key} waits for itself",
                why="one of its names is captured by or after a step that reads the certificate",
                hint="move the capture above that step",
                changed=False,
            )
        first: dict[str | None, Key] = {}
        for step in steps:
            if step in ordered and step not in before and key.cluster in (None, step.cluster):
                first.setdefault(step.cluster, step)
        for step in first.values():
            ordered[step] = replace(ordered[step], needs=tuple(sorted({*ordered[step].needs, Need(key)})))
    return ordered


def _needed_by(key: Key, desired: Mapping[Key, Desired]) -> set[Key]:
    found: set[Key] = set()
    queue = [key]
    while queue:
        new = {need.key for need in desired[queue.pop()].needs if need.key in desired} - found
        found |= new
        queue += new
    return found
