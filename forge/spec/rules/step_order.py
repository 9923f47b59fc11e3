"""Check that each stack's `after` names applied stacks, and that steps have no dependency cycle."""

from collections.abc import Iterator
from itertools import pairwise

from forge.spec.model import Environment
from forge.spec.parser.nodes import at, scalars_in
from forge.spec.problems import Problem
from forge.spec.rules.captures import capture_uses
from forge.spec.rules.graph import find_cycles
from forge.spec.rules.step_links import (
    Link,
    StepId,
    after_links,
    file_links,
    file_writers,
    kubeconfig_writers,
    step_at,
    step_ids,
)
from forge.spec.rules.template_uses import TemplateAnalysis
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean


def stacks_run_after_applied_ones(environment: Environment, source: Source) -> Iterator[Problem]:
    stacks = environment.spec.stacks
    applied = {
        spelling: name
        for cluster in environment.spec.clusters
        for name in cluster.stacks
        for spelling in (name, f"{cluster.name}/{name}")
    }
    if source.is_damaged(("spec", "stacks"), ("spec", "clusters")):
        return
    for name in (name for name in stacks if name in applied):
        for index, entry in enumerate(stacks[name].after):
            path = ("spec", "stacks", name, "after", index)
            if entry not in applied:
                if (awaited := entry.rpartition("/")[2]) not in applied and _is_of_repeated_cluster(
                    awaited, source
                ):
                    continue
                cluster, slash, stack = entry.rpartition("/")
                subject = f'no cluster "{cluster}"' if slash else "no cluster"
                message = f'{subject} uses a stack "{stack}"'
                yield source.problem("FG0121", message, path, help=did_you_mean(entry, applied))
            elif empty := [one for one in (name, applied[entry]) if _has_no_steps(one, environment, source)]:
                message = f'`after` orders steps, and the stack "{empty[0]}" has none'
                yield source.problem("FG0105", message, path, help="add a step to it, or remove this entry")


def _is_of_repeated_cluster(stack: str, source: Source) -> bool:
    """Whether a cluster with `repeat` lists the stack. Its list may be empty, and then no cluster has it."""
    for document in source.documents.values():
        for path, node in scalars_in(at(document.root, ("spec", "clusters"))):
            is_listed = path[1:2] == ("stacks",) and node.value == stack
            if is_listed and at(document.root, ("spec", "clusters", path[0], "repeat")):
                return True
    return False


def _has_no_steps(stack: str, environment: Environment, source: Source) -> bool:
    """Whether a stack is written without steps. One whose `repeat` has no items does not count."""
    if stack not in environment.spec.stacks or environment.spec.stacks[stack].steps:
        return False
    return not any(
        at(one.root, ("spec", "stacks", stack, "steps", 0, "repeat")) for one in source.documents.values()
    )


def steps_have_no_cycles(
    environment: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    """Report steps that wait for each other in a cycle that involves `after`, a file or a kubeconfig.

    `stacks_have_no_cycles` reports the cycles that consist only of captures.
    """
    links = {(link.step, link.source): link for link in _links(environment, found) if link.is_certain}
    if not links:
        return
    every = {(link.step, link.source): link for link in _capture_links(found)} | links
    needs: dict[StepId, list[StepId]] = {step: [] for step in step_ids(environment)}
    for step, other in every:
        needs.setdefault(step, []).append(other)
    for before, step in pairwise(step_ids(environment)):
        if before.cluster == step.cluster:
            needs[step].append(before)
    stacks = {cluster.name: cluster.stacks for cluster in environment.spec.clusters}

    def name(step: StepId) -> str:
        return f"{step.cluster}/{stacks[step.cluster][step.position]}"

    for cycle in find_cycles(needs):
        jumps = [every[pair] for pair in pairwise((*cycle, cycle[0])) if pair in every]
        if own := [link for link in jumps if (link.step, link.source) in links]:
            reasons = []
            for link, following in pairwise((*jumps, jumps[0])):
                reasons.append(f"{name(link.step)} {link.reason} {name(link.source)}")
                if name(link.source) != name(following.step):
                    reasons.append(f"{name(link.source)} is listed after {name(following.step)}")
            message = f"steps wait for each other: {', '.join(reasons)}"
            help_ = "move what the other cluster needs into an earlier stack"
            yield source.problem("FG0170", message, own[0].path, help=help_)


def _links(environment: Environment, found: TemplateAnalysis) -> Iterator[Link]:
    writers = file_writers(found.leaves)
    yield from after_links(environment)
    yield from file_links(found.leaves, writers)
    late = kubeconfig_writers(environment, writers)
    for index, cluster in enumerate(environment.spec.clusters):
        for writer in late.get(cluster.name, ()):
            if first := next((step for step in step_ids(environment) if step.cluster == cluster.name), None):
                path = ("spec", "clusters", index, "kubeconfig")
                yield Link(first, writer, path, "needs its cluster's kubeconfig from")


def _capture_links(found: TemplateAnalysis) -> Iterator[Link]:
    for need in capture_uses(found):
        for producer in need.producers:
            if need.use.instance is not None and need.use.instance.cluster is not None:
                step = step_at(need.use.instance, need.use.path)
                source = step_at(producer.instance, producer.path)
                if source.cluster != step.cluster:
                    yield Link(step, source, need.use.path, f"needs {need.name} of")
