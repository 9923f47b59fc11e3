"""Check that captures are set before they are read and form no dependency cycle.

Each stack on a cluster depends on the previous stack in that cluster, and on every stack whose captures it
reads.
"""

from collections.abc import Iterator

from forge.spec.expression import bound_expressions, parse
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path, dotted
from forge.spec.problems import Problem
from forge.spec.rules.graph import find_cycles
from forge.spec.rules.template_uses import Capture, StackInstance, TemplateAnalysis, TemplateUse
from forge.spec.rules.templates import in_file
from forge.spec.source import Source
from praxis_frozen import Frozen

type Node = tuple[str, int]
"""One stack on one cluster, as the cluster's name and the stack's index in its `stacks` list."""


class CaptureUse(Frozen):
    """A template's reference to `captures.CLUSTER.KEY`, with the steps that capture that value.

    `offset` is the reference's position in the template's text.
    """

    use: TemplateUse
    name: str
    offset: int
    producers: tuple[Capture, ...]


def captures_precede_use(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    """Report each step that reads a captured value which no other stack and no earlier step captures.

    Only values that this step or a later step of its stack captures are reported here.
    """
    reported: set[tuple[Path, str]] = set()
    for need in capture_uses(found):
        instance = need.use.instance
        if instance is None or any(
            producer.instance != instance or producer.order < need.use.order for producer in need.producers
        ):
            continue
        if (need.use.path, need.name) not in reported:
            reported.add((need.use.path, need.name))
            line = source.line(need.producers[0].path)
            message = f"{need.name} is used here and captured only in {line}, later in the same stack"
            yield _problem_at(need, message, "move the capture above this step", source)


def stacks_have_no_cycles(
    environment: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    """Report stacks that wait for each other, with the captures and the order that cause it."""
    names = {
        (c.name, position): f"{c.name}/{stack}"
        for c in environment.spec.clusters
        for position, stack in enumerate(c.stacks)
    }
    why: dict[tuple[Node, Node], CaptureUse] = {}
    needs: dict[Node, list[Node]] = {node: [] for node in names}
    for need in capture_uses(found):
        for producer in need.producers:
            one, other = _node(need.use.instance), _node(producer.instance)
            if one is not None and other is not None and one != other and not _same_stack(names, one, other):
                why.setdefault((one, other), need)
                needs[one].append(other)
    for cluster, position in names:
        if position:
            needs[cluster, position].append((cluster, position - 1))
    for cycle in find_cycles(needs):
        yield _cycle_problem(cycle, names, why, source)


def repeated_captures_differ(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    """Warn if a step inside a for-each captures under the same key for several items.

    Only the last item's value would be kept.
    """
    times: dict[tuple[StackInstance, Path, str | None], int] = {}
    for capture in found.captures:
        key = (capture.instance, capture.path, capture.key)
        times[key] = times.get(key, 0) + 1
    fields = {leaf.path: "key" if hasattr(leaf.step, "key") else "capture" for leaf in found.leaves}
    repeated = dict.fromkeys(path for (_, path, key), count in times.items() if key and count > 1)
    for path in repeated:
        message = "for-each repeats this capture under one key, so only the last item's value is kept"
        yield source.warning(
            "FG0135", message, (*path, fields[path]), help="make the item part of the key: x-{{ item }}"
        )


def secrets_stay_out_of_arguments(
    _: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    """Warn if a secret value that a step captures is used in a command's arguments.

    Every user of the machine can read a process's arguments.
    """
    secret = {leaf.path for leaf in found.leaves if leaf.step.captures_secret()}
    commands = {leaf.path for leaf in found.leaves if leaf.step.RUNS_COMMAND}

    def is_argument(path: Path) -> bool:
        if path[:2] == ("spec", "services"):
            return path[3:4] in (("args",), ("command",))
        return path[:-2] in commands and path[-2] in ("command", "unless", "undo")

    exposed = {
        need.use.path: need.name
        for need in capture_uses(found)
        if is_argument(need.use.path)
        if any(producer.path in secret for producer in need.producers)
    }
    for path, name in exposed.items():
        message = f"{name} is secret, and a command's arguments are visible to other processes"
        yield source.warning("FG0171", message, path, help="pass it in env or stdin")


def secret_data_is_not_encoded_twice(
    _: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    """Report a Secret's entry whose whole value is a capture of another Secret's `data`, which is base64."""
    encoded = {leaf.path for leaf in found.leaves if leaf.step.captures_base64()}
    for need in capture_uses(found):
        is_whole = need.use.may_read_secrets and len(list(parse(need.use.text.strip()))) == 1
        if is_whole and any(producer.path in encoded for producer in need.producers):
            message = f"{need.name} is base64 already, and this step would encode it again"
            cluster = need.producers[0].instance.cluster
            help_ = f"copy the Secret with `from: {{cluster: {cluster}, namespace: NAMESPACE, name: NAME}}`"
            yield source.problem("FG0137", message, need.use.path, help=help_)


def capture_uses(found: TemplateAnalysis) -> Iterator[CaptureUse]:
    producers: dict[tuple[str, str], list[Capture]] = {}
    for capture in found.captures:
        if capture.instance.cluster is not None and capture.key is not None:
            producers.setdefault((capture.instance.cluster, capture.key), []).append(capture)
    for use in found.uses:
        for cluster, key, offset in captures_in(use):
            if (cluster, key) in producers:
                yield CaptureUse(use, f"captures.{cluster}.{key}", offset, tuple(producers[cluster, key]))


def captures_in(use: TemplateUse) -> Iterator[tuple[str, str, int]]:
    """Yield (cluster, key, offset in the text) for each `{{ captures.CLUSTER.KEY }}` in a template."""
    for expression in bound_expressions(use.text, use.scope):
        if expression.words[0] == "captures" and len(expression.words) == 3:
            yield expression.words[1], expression.words[2], expression.start


def _node(instance: StackInstance | None) -> Node | None:
    return (
        (instance.cluster, instance.position)
        if instance is not None and instance.cluster is not None
        else None
    )


def _same_stack(names: dict[Node, str], one: Node, other: Node) -> bool:
    """Whether two entries of clusters' `stacks` lists name the same stack on the same cluster.

    If a stack is listed twice, its first run must not wait for the captures of the second.
    """
    return names[one] == names[other]


def _cycle_problem(
    cycle: tuple[Node, ...],
    names: dict[Node, str],
    why: dict[tuple[Node, Node], CaptureUse],
    source: Source,
) -> Problem:
    """Build the error for stacks that wait for each other in a cycle.

    The message lists only the stacks that read or capture a value. It omits those that merely lie between
    them in a cluster's `stacks` list.
    """
    pairs = list(zip(cycle, (*cycle[1:], cycle[0]), strict=True))
    jumps = [pair for pair in pairs if pair in why]
    corners: list[Node] = []
    for one, other in jumps:
        corners += [node for node in (one, other) if node not in corners]
    reasons = [f"{names[one]} needs {why[one, other].name} of {names[other]}" for one, other in jumps]
    for (_, above), (below, _) in zip(jumps, (*jumps[1:], jumps[0]), strict=True):
        if above != below:
            reasons.append(f"{names[above]} comes after {names[below]} in the stacks of {above[0]}")
    way = " -> ".join(names[node] for node in (*corners, corners[0]))
    message = f"stacks wait for each other: {way}: {', '.join(reasons)}"
    return _problem_at(
        why[jumps[0]], message, "change the order of the stacks, or capture the value earlier", source
    )


def _problem_at(need: CaptureUse, message: str, help_: str, source: Source) -> Problem:
    """Build an FG0133 error at the place where a capture is read, in forge.yaml or a template file."""
    code, path = "FG0133", need.use.path
    if need.use.file is None:
        return source.problem(code, message, path, help=help_)
    where = dotted(source.original(path))
    return in_file(need.use, need.offset, f"{{{{ {need.name} }}}}", source, code, message, where, help_)
