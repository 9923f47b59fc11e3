"""Check the clusters and services that `network.links` names."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean


def ends_can_be_linked(environment: Environment, source: Source) -> Iterator[Problem]:
    spec = environment.spec
    declared = {kind: source.names(("spec", f"{kind}s")) for kind in ("cluster", "service")}
    outside = {
        f"cluster/{c.name}": "Forge cannot reach the nodes of an existing cluster"
        for c in spec.clusters
        if c.driver == "existing"
    } | {
        f"service/{s.name}": "give it `network: environment`"
        for s in spec.services
        if s.network != "environment"
    }
    for index, link in enumerate(spec.network.links if spec.network else ()):
        seen = set()
        for field, names in (("between", link.between), ("from", link.from_), ("to", link.to)):
            for entry, written in enumerate(names):
                path = ("spec", "network", "links", index, field, entry)
                prefix, _, name = written.rpartition("/")
                found = [f"{k}/{name}" for k in declared if prefix in ("", k) and name in declared[k]]
                if not found:
                    help_ = did_you_mean(name, [*declared["cluster"], *declared["service"]])
                    yield source.problem(
                        "FG0121", f'there is no cluster or service "{written}"', path, help=help_
                    )
                elif len(found) > 1:
                    message = f'"{name}" is both a cluster and a service'
                    yield source.problem("FG0165", message, path, help=f"write {' or '.join(found)}")
                elif found[0] in outside:
                    message = f"{found[0]} is not on the lab network"
                    yield source.problem("FG0165", message, path, help=outside[found[0]])
                elif found[0] in seen:
                    yield source.problem("FG0165", f"this link names {found[0]} twice", path)
                seen.update(found)
