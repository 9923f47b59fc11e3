"""Say in a few words what a step applies, for the reader of a plan."""

import re
from collections.abc import Collection
from contextlib import suppress

from forge.errors import ForgeError
from forge.plan.resources import StepResource
from forge.spec.expression import as_literal
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.values import MASK
from forge.spec.rules.template_uses import Scope, render_static
from forge.spec.stacks import Step
from forge.stack.template import should_run

_LOGIN_OR_QUERY = re.compile(r"(?<=://).*@|[?#].*")


def planned_summary(resource: StepResource, private: Collection[str]) -> str:
    """Return the `summary` of a step in one cluster, or say that it is skipped there."""
    with suppress(ForgeError):  # the condition may read a value that is not known yet
        if not should_run(resource.step.when, resource.scope):
            return "skipped, because its `when` is false"
    return summary(resource.step, private, {root: resource.scope.get(root) for root in ("cluster", "stack")})


def summary(step: Step, private: Collection[str], known: Scope | None = None) -> str:
    """Return a short description of a step for the plan, such as its chart and version.

    It consists of the fields in the step type's `SHOWN`, with the templates rendered that read only *known*.
    The values in *private* are masked.
    """
    parts = []
    for leaf in step.leaves():
        values = [getattr(leaf, name) for name in leaf.SHOWN]
        parts.append(" ".join(_shown(value, private, known or {}) for value in values if value))
    return ", ".join(dict.fromkeys(filter(None, parts)))


def _shown(value: object, private: Collection[str], known: Scope) -> str:
    # Of a command, only the program is shown, because an argument may be a password.
    text = str(value[0] if isinstance(value, tuple | list) else value)
    if not may_name_secret(text):
        text = render_static(text, known) or text
    for secret in sorted(filter(None, (*private, *map(as_literal, private))), key=len, reverse=True):
        text = text.replace(secret, MASK)
    # A URL may have a secret in its login, query or path, so only its host and last segment are shown.
    if "://" in text:
        host, *path = _LOGIN_OR_QUERY.sub("", text).partition("://")[2].split("/")
        text = "/".join([host, "...", path[-1]] if len(path) > 1 else [host, *path])
    return " ".join(text.split())
