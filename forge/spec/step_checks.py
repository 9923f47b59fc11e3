"""Checks that several step types share."""

from collections.abc import Iterator, Mapping

from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean


def dotted_key(key: str, source: Source, path: Path) -> Iterator[Problem]:
    if "{{" not in key and "." in key:
        message = f'the key "{key}" must not contain a dot, which separates captures.CLUSTER.KEY'
        yield source.problem("FG0104", message, path, help=f'try "{key.replace(".", "-")}"')


def undeclared_secrets(secrets: Mapping[str, str], source: Source, path: Path) -> Iterator[Problem]:
    """Report each name in a step's `secrets` that is not declared in spec.secrets."""
    declared = source.names(("spec", "secrets"))
    for key, name in secrets.items():
        if name not in declared:
            # The message does not quote the name, because the user may have written the secret itself there.
            message = "no such secret in spec.secrets"
            yield source.problem(
                "FG0121", message, (*path, "secrets", key), help=did_you_mean(name, declared)
            )
