"""Warn when clusters, which are applied in parallel, write different content to the same file."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.rules.template_uses import FileWrite, TemplateAnalysis
from forge.spec.source import Source


def clusters_write_their_own_files(
    _: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    first: dict[str, FileWrite] = {}
    reported: set[str] = set()
    for write in found.writes:
        other = first.setdefault(write.target, write)
        if write.instance.cluster in (None, other.instance.cluster) or write.content == other.content:
            continue
        if write.target not in reported:
            reported.add(write.target)
            message = (
                f'"{write.target}" is written for both cluster "{other.instance.cluster}" and '
                f'"{write.instance.cluster}"; one overwrites the other'
            )
            help_ = "make the cluster part of the path: .forge/runtime/{{ cluster.name }}/..."
            yield source.warning("FG0142", message, write.path, help=help_)
