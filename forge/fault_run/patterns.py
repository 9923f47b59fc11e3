"""Match the `[FAULT:]TARGET` arguments of a sweep or a drill. No I/O."""

from collections.abc import Collection
from fnmatch import fnmatchcase


def names_of(target: str, label: str) -> set[str]:
    """Return the names by which an argument can refer to a target."""
    parts = target.split("/")
    names = {target, label, parts[-1]}
    if len(parts) == 4:
        cluster, _namespace, kind, name = parts
        names.add(f"{cluster}/{kind}/{name}")
    return names


def matches(pattern: str, fault: str, names: Collection[str], aliases: Collection[str]) -> bool:
    """Return True if the pattern selects this fault on a target. Both of its parts may have wildcards."""
    fault_pattern, _, target = pattern.rpartition(":")
    # Every Compose service has an alias that starts with the project's name, so aliases match exactly.
    is_target = target in aliases or any(fnmatchcase(name, target) for name in names)
    return is_target and fnmatchcase(fault, fault_pattern or "*")
