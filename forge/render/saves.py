"""Format the line that `up --watch` prints after the user has saved a file."""

from collections.abc import Mapping, Sequence

_MOST_NAMES = 3


def changed_text(paths: Sequence[str]) -> str:
    return f"changed: {_some(paths)}"


def effects_text(effects: Mapping[str, str]) -> str:
    """Summarize what `up --watch` did after a file was saved, as in `restarted web, api`.

    Args:
        effects: A mapping from each resource's name to what was done to it, such as `restarted`.
    """
    by_verb: dict[str, list[str]] = {}
    for name, verb in effects.items():
        by_verb.setdefault(verb, []).append(name)
    return ", ".join(f"{verb} {_some(names)}" for verb, names in by_verb.items())


def _some(names: Sequence[str]) -> str:
    shown = ", ".join(names[:_MOST_NAMES])
    return f"{shown} and {len(names) - _MOST_NAMES} more" if len(names) > _MOST_NAMES else shown
