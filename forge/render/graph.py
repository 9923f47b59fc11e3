"""Format the dependency graph as text, Mermaid or Graphviz, omitting transitively implied edges."""

from collections.abc import Mapping
from typing import Any, Final

from forge.plan.reports.text import need_text
from forge.plan.values import Condition, Desired, Key, Need

FORMATS: Final = ("text", "mermaid", "dot")


def graph_lines(desired: Mapping[Key, Desired], style: str) -> tuple[str, ...]:
    """Format the dependency graph of a lab's resources. *style* is `text`, `mermaid` or `dot`."""
    needs = transitive_reduction(desired)
    match style:
        case "mermaid":
            return _mermaid(needs)
        case "dot":
            return _dot(needs)
        case _:
            return _text(needs) or ("forge.yaml defines no resources.",)


def graph_json(desired: Mapping[Key, Desired]) -> dict[str, Any]:
    needs = transitive_reduction(desired)
    return {
        "nodes": [{"key": str(key), "kind": key.kind, "cluster": _group(key)} for key in needs],
        "edges": [
            {"from": str(need.key), "to": str(key), "condition": need.condition.value}
            for key, wanted in needs.items()
            for need in wanted
        ],
    }


def transitive_reduction(desired: Mapping[Key, Desired]) -> dict[Key, tuple[Need, ...]]:
    """Return each resource's dependencies without those that others imply, in topological order.

    Dependencies with the condition `healthy` or `completed` are always kept.
    """
    order = _topological_order(
        {key: [n.key for n in d.needs if n.key in desired] for key, d in desired.items()}
    )
    above: dict[Key, set[Key]] = {}
    found: dict[Key, tuple[Need, ...]] = {}
    for key in order:
        needs = sorted({need for need in desired[key].needs if need.key in desired})
        implied = {k for need in needs for k in above[need.key]}
        found[key] = tuple(n for n in needs if n.key not in implied or n.condition is not Condition.STARTED)
        above[key] = implied | {need.key for need in needs}
    return found


def _topological_order(needs: Mapping[Key, list[Key]]) -> list[Key]:
    """Sort topologically, breaking ties by input order. Raises ValueError on a cycle."""
    waiting = {key: set(wanted) for key, wanted in needs.items()}
    users: dict[Key, list[Key]] = {key: [] for key in needs}
    for key, wanted in waiting.items():
        for one in wanted:
            users[one].append(key)
    ready = [key for key, wanted in waiting.items() if not wanted]
    done: list[Key] = []
    while ready:
        nxt: list[Key] = []
        for key in ready:
            done.append(key)
            for user in users[key]:
                waiting[user].discard(key)
                if not waiting[user]:
                    nxt.append(user)
        ready = nxt
    if len(done) < len(needs):
        raise ValueError("the dependency graph has a cycle")
    return done


def _group(key: Key) -> str:
    """Return the cluster that a resource belongs to, or an empty string for a host resource."""
    return key.name if key.kind == "cluster" else key.cluster or ""


def _label(key: Key) -> str:
    """Return a resource's label in a diagram. Inside a cluster's box, the cluster's name is left out."""
    return f"{key.kind} {key.name.partition('/')[2]}" if key.cluster and "/" in key.name else str(key)


def _text(needs: Mapping[Key, tuple[Need, ...]]) -> tuple[str, ...]:
    width = max((len(str(key)) for key in needs), default=0)
    return tuple(
        f"{key!s:<{width}}  <- {', '.join(need_text(need) for need in wanted)}" if wanted else str(key)
        for key, wanted in needs.items()
    )


def _groups(needs: Mapping[Key, tuple[Need, ...]]) -> dict[str, list[Key]]:
    groups: dict[str, list[Key]] = {"": []}
    for key in needs:
        groups.setdefault(_group(key), []).append(key)
    return groups


def _mermaid(needs: Mapping[Key, tuple[Need, ...]]) -> tuple[str, ...]:
    names = {key: f"n{number}" for number, key in enumerate(needs, 1)}
    lines = ["graph LR"]
    for group, keys in _groups(needs).items():
        nodes = [f'{names[key]}["{_escape(_label(key))}"]' for key in keys]
        if group:
            lines += [f'  subgraph {names[keys[0]]}g["cluster {_escape(group)}"]']
            lines += [*(f"    {node}" for node in nodes), "  end"]
        else:
            lines += [f"  {node}" for node in nodes]
    for key, wanted in needs.items():
        for need in wanted:
            mark = "" if need.condition is Condition.STARTED else f"|{need.condition}|"
            lines.append(f"  {names[need.key]} -->{mark} {names[key]}")
    return tuple(lines)


def _escape(text: str) -> str:
    """Escape a quoted Mermaid label with entity codes."""
    return text.replace("#", "#35;").replace('"', "#quot;")


def _dot(needs: Mapping[Key, tuple[Need, ...]]) -> tuple[str, ...]:
    lines = ["digraph lab {", "  rankdir=LR;", "  node [shape=box];"]
    for number, (group, keys) in enumerate(_groups(needs).items()):
        nodes = [f"{_quote(str(key))} [label={_quote(_label(key))}];" for key in keys]
        if group:
            lines += [f"  subgraph cluster_{number} {{", f"    label={_quote('cluster ' + group)};"]
            lines += [*(f"    {node}" for node in nodes), "  }"]
        else:
            lines += [f"  {node}" for node in nodes]
    for key, wanted in needs.items():
        for need in wanted:
            mark = "" if need.condition is Condition.STARTED else f" [label={_quote(need.condition.value)}]"
            lines.append(f"  {_quote(str(need.key))} -> {_quote(str(key))}{mark};")
    return (*lines, "}")


def _quote(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
