"""Check that templates are well formed, appear only in rendered fields and resolve on every cluster.

A problem that affects several clusters is reported once, naming all of them.
"""

import posixpath
from collections.abc import Iterator
from dataclasses import field, replace

from forge.errors import Place
from forge.spec.expression import (
    ROOTS,
    Expression,
    NoCondition,
    TemplateSyntaxError,
    UndefinedPath,
    Unknown,
    as_text,
    bind,
    expressions,
    look_up,
)
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path, ScalarNode, at, dotted
from forge.spec.parser.text import lines_of
from forge.spec.problems import Excerpt, Problem, Severity
from forge.spec.rules.template_uses import MAX_STEPS, TemplateAnalysis, TemplateUse, certificate_names
from forge.spec.rules.walk import all_steps, texts
from forge.spec.source import Source
from forge.spec.stacks import StepType
from forge.spec.suggestions import did_you_mean
from praxis_frozen import Frozen


class _TemplateProblem(Frozen):
    """An error in one `{{ }}` expression of a template.

    Attributes:
        help: The suggested fix. It may vary by cluster, and the first cluster's is shown.
        offset: The position of the opening braces in the template's text.
        shown: The expression as the error's excerpt prints it.
        about_cluster: True if *what* continues a sentence that begins with the affected clusters' names.
    """

    code: str
    what: str
    help: str = field(compare=False)
    offset: int
    shown: str
    about_cluster: bool = False


def templates_are_in_rendered_fields(environment: Environment, source: Source) -> Iterator[Problem]:
    help_ = "templates are rendered in steps, in args and env of services, and in sans of leaves"
    names = dict(certificate_names(environment))
    for path, text in _unrendered(environment):
        if "{{" not in text or path in names or source.is_from_compose(path):
            continue
        node = at(source.root, source.original(path))
        written = node.written if isinstance(node, ScalarNode) and node.written else text
        if "{{" in written and "}}" in written:  # braces in an input's value are text
            yield source.problem("FG0130", "this field does not support templates", path, help=help_)


def _unrendered(environment: Environment) -> Iterator[tuple[Path, str]]:
    for name in (
        "runtime",
        "network",
        "clusters",
        "kubeconfigs",
        "volumes",
        "images",
        "certificates",
        "secrets",
    ):
        yield from texts(getattr(environment.spec, name), ("spec", name))
    for index, service in enumerate(environment.spec.services):
        for path, text in texts(service, ("spec", "services", index)):
            # Forge renders `env`, `args` and `command`. It does not render `files` and `labels`, but these
            # often hold templates for other tools, so braces in them are no mistake.
            if path[3] not in (
                "env",
                "args",
                "command",
                "files",
                "labels",
            ):
                yield path, text
    for path, step in all_steps(environment):
        rendered = {step.key_of(name) for name in (*type(step).TEMPLATED, "when", "steps")}
        for place, text in texts(step, path):
            if place[len(path)] not in rendered:
                yield place, text


def template_paths_resolve(
    environment: Environment, source: Source, found: TemplateAnalysis
) -> Iterator[Problem]:
    """Report each template path that does not resolve in the scope where it will be rendered."""
    clusters: dict[tuple[TemplateUse, _TemplateProblem], list[str]] = {}
    first: dict[tuple[Path, str | None, _TemplateProblem], tuple[TemplateUse, _TemplateProblem]] = {}
    for use in found.uses:
        for wrong in _check_use(use, environment):
            key = first.setdefault((use.path, use.file, wrong), (use, wrong))
            clusters.setdefault(key, []).append(use.instance.cluster or "" if use.instance else "")
    for (use, wrong), where in clusters.items():
        message = f"{_subject(where)} {wrong.what}" if wrong.about_cluster else wrong.what
        yield _problem(use, wrong, message, source)
    if not found.complete:
        message = f"for-each expands to more than {MAX_STEPS:,} steps; the rest are checked at run time"
        yield source.warning("FG0135", message, ("spec", "stacks"))


def for_each_lists_are_valid(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    """Report a for-each whose property is not a list of at most 256 items on some cluster."""
    clusters: dict[tuple[Path, str], list[str]] = {}
    for problem in found.for_each_problems:
        clusters.setdefault((problem.path, problem.reason), []).append(problem.cluster)
    for (path, reason), where in clusters.items():
        help_ = "make it a list under clusters[].properties; for spec.lists, use `repeat: x in lists.NAME`"
        yield source.problem("FG0135", f"{_subject(where)} {reason}", path, help=help_)


def conditions_are_valid(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    for path, reason in found.bad_conditions.items():
        yield source.problem("FG0130", f"this `when` {reason}", path, help=NoCondition.HELP)


def _subject(clusters: list[str]) -> str:
    names = [f'"{name}"' for name in dict.fromkeys(clusters)]
    return f"cluster {names[0]}" if len(names) == 1 else f"each of the clusters {', '.join(names)}"


def _check_use(use: TemplateUse, environment: Environment) -> Iterator[_TemplateProblem]:
    try:
        found = expressions(use.text)
    except TemplateSyntaxError as broken:
        yield _TemplateProblem(
            "FG0130", str(broken), 'write {{ "{{" }} for literal braces', broken.offset, "{{"
        )
        return
    for expression in found:
        for words in filter(None, (*expression.keys, bind(expression.words, use.scope))):
            yield from _check_path(replace(expression, words=words), use, environment)


def _check_path(
    expression: Expression, use: TemplateUse, environment: Environment
) -> Iterator[_TemplateProblem]:
    shown = f"{{{{ {expression} }}}}"
    try:
        value = look_up(expression.words, use.scope)
        is_passed_whole = use.is_typed and isinstance(value, (list, dict))
        is_secret = expression.words[0] == "secrets" and len(expression.words) == 2
        if is_secret and not use.may_read_secrets:
            help_ = "use it in the data of a secret step, mount .forge/secrets/<name>, or read its sha256"
            yield _TemplateProblem(
                "FG0131", f"{shown}: this field cannot hold a secret", help_, expression.start, shown
            )
        elif value is not Unknown.LATER and not is_passed_whole and not is_secret:
            as_text(value)
    except UndefinedPath as absent:
        yield _undefined_path(expression, absent, use, environment)
    except ValueError as no_text:
        yield _TemplateProblem(
            "FG0131", f"{shown} {no_text}", "select one of its fields", expression.start, shown
        )


def _undefined_path(
    expression: Expression, absent: UndefinedPath, use: TemplateUse, environment: Environment
) -> _TemplateProblem:
    """Return the error for a template path that does not exist, worded for the segment that is missing."""
    words, shown, depth = expression.words, f"{{{{ {expression} }}}}", absent.depth
    word, help_ = words[depth], did_you_mean(words[depth], absent.known)
    code, what, about_cluster = "FG0131", f'{shown}: there is no "{word}"', False
    if depth == 0:
        what, help_ = _no_root(word, shown, use)
    elif words[0] == "cluster" and depth >= 2 and use.instance is not None:
        what, about_cluster = f'has no property "{".".join(words[2 : depth + 1])}", for {shown}', True
    elif words[0] == "captures":
        code = "FG0132"
        what, help_ = _no_capture(words, depth, shown, help_, environment)
    elif words[0] == "services" and depth == 1 and word in {s.name for s in environment.spec.services}:
        what, help_ = f'{shown}: "{word}" has no address on the lab network', "set network: environment on it"
    elif words[0] == "secrets" and depth == 2:
        what = f"{shown}: a secret has only the field sha256"
        help_ = (
            f"write {{{{ secrets.{words[1]} }}}} in the data of a secret step, or mount .forge/secrets/<name>"
        )
    elif depth == 1 or words[0] in ("certificates", "services", "clusters", "authorities"):
        what = f'{shown}: there is no "{".".join(words[: depth + 1])}"'
        help_ = help_ or f"known: {ROOTS[words[0]]}"
    return _TemplateProblem(code, what, help_, expression.start, shown, about_cluster)


def _no_root(word: str, shown: str, use: TemplateUse) -> tuple[str, str]:
    if word in ROOTS and use.path[1] == "certificates":
        return f"{shown}: a certificate's name cannot read {word}", f"it can read {', '.join(use.scope)}"
    if word == "item":
        return (
            f"{shown}: item exists only inside a for-each step",
            "use it in the steps of a for-each; `repeat: x in lists.NAME` names its own variable",
        )
    if word == "lists":
        return (
            f"{shown}: spec.lists cannot be read here",
            "declare it; a template file reads cluster.properties",
        )
    if word in ("cluster", "stack") and use.instance is None:
        help_ = "set fromCluster: <cluster> on the service" if word == "cluster" else "use the literal name"
        return f"{shown}: a service belongs to no {word}", help_
    return f'{shown}: unknown variable "{word}"', did_you_mean(word, list(ROOTS))


def _no_capture(
    words: tuple[str, ...], depth: int, shown: str, help_: str, environment: Environment
) -> tuple[str, str]:
    if depth == 1:
        return f'{shown}: there is no cluster "{words[1]}"', help_
    if depth > 2:
        return f"{shown}: a capture has no fields", "use captures.CLUSTER.KEY"
    elsewhere = [
        name
        for name, stack in environment.spec.stacks.items()
        if any(isinstance(step, StepType) and step.capture_key() == words[2] for step in stack.steps)
    ]
    what = f'{shown}: no stack of cluster "{words[1]}" captures "{words[2]}"'
    if elsewhere:
        return what, f'the stack "{elsewhere[0]}" does; add it to the stacks of "{words[1]}"'
    return what, help_ or "add a capture step with that key"


def _problem(use: TemplateUse, wrong: _TemplateProblem, message: str, source: Source) -> Problem:
    if use.file is None:
        return source.problem(wrong.code, message, use.path, help=wrong.help)
    path = dotted(source.original(use.path))
    return in_file(use, wrong.offset, wrong.shown, source, wrong.code, message, path, wrong.help)


def in_file(
    use: TemplateUse, offset: int, shown: str, source: Source, code: str, message: str, path: str, help_: str
) -> Problem:
    """Build an error at an offset in a template file.

    The excerpt shows only the `{{ }}` expression, because the rest of the line may hold a secret.
    """
    lines = lines_of(use.text[:offset])
    name = posixpath.normpath(posixpath.join(posixpath.dirname(source.file), use.file or ""))
    place = Place(name, use.lines_above + len(lines), len(lines[-1]) + 1)
    return Problem(code, Severity.ERROR, message, place, path, help_, Excerpt(shown, 1, len(shown)))
