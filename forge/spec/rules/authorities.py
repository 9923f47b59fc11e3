"""Check that every intermediate CA leads to a root."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.rules.graph import find_cycles
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean

_PATH = ("spec", "certificates", "authorities")


def parents_lead_to_a_root(environment: Environment, source: Source) -> Iterator[Problem]:
    authorities = environment.spec.certificates.authorities if environment.spec.certificates else ()
    declared, paths = source.names(_PATH), {a.name: (*_PATH, i, "parent") for i, a in enumerate(authorities)}
    parents = {authority.name: authority.parent for authority in authorities if authority.parent}
    for name, parent in parents.items():
        if parent not in declared:
            message = f'authority "{name}" refers to the unknown authority "{parent}"'
            yield source.problem("FG0121", message, paths[name], help=did_you_mean(parent, declared))
    for cycle in find_cycles({name: [parent] for name, parent in parents.items()}):
        message = f"authorities sign each other: {' -> '.join((*cycle, cycle[0]))}"
        yield source.problem("FG0183", message, paths[cycle[0]], help="remove parent from the root")
