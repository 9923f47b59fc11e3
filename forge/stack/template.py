"""Render {{ }} templates in strings, files, services and `when` conditions.

The syntax is defined in forge/spec/expression.py. An undefined path fails the step before it changes
anything.
"""

import re
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from forge.errors import OperationFailed
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces.files import Files
from forge.spec.expression import (
    Expression,
    NoCondition,
    TemplateSyntaxError,
    UndefinedPath,
    Unknown,
    as_text,
    has_template,
    look_up,
    parse,
)
from forge.spec.expression import evaluate_when as condition
from forge.spec.fields import DEFAULT_ZONE
from forge.spec.parser.nodes import Path
from forge.spec.reuse.template_files import pieces
from forge.spec.services import Service
from forge.spec.typed_values import Typing, as_typed, path_below, whole_property
from forge.text import text_of

if TYPE_CHECKING:  # the model holds the step types, which use this module
    from forge.spec.model import Cluster, Environment

MAX_FIELD_BYTES = 8192
"""Size limit of a rendered step field. Longer content belongs in a file."""
MAX_FILE_BYTES = 1024 * 1024
"""Size limit of a rendered file. A Kubernetes object is at most 1.5 MiB."""

_PLACEHOLDER = re.compile(r"\x00([a-z0-9-]+)\x00[0-9a-f]+\x00")

type Scope = Mapping[str, object]


class TemplateFailed(OperationFailed):
    """Raised when a `{{ }}` template cannot be rendered, or when its result is not valid for the step."""


def scope(
    environment: Environment, facts: RuntimeFacts, cluster: Cluster | None = None, stack: str | None = None
) -> Scope:
    """Build the template variables, optionally for a cluster and stack.

    For a certificate that was never renewed, `previousSha256` equals `sha256`.
    """
    network = environment.spec.network
    pool = facts.pools.get(cluster.name, ()) if cluster is not None else ()
    roots: dict[str, object] = {
        "network": {
            "dnsZone": (network and network.dns_zone) or DEFAULT_ZONE,
            "pool": pool[0] if pool else None,
            "morePools": pool[1:],
        },
        "captures": facts.captures,
        "clusters": _Clusters(environment, facts),
        "authorities": {name: _bundle(pem) for name, pem in facts.authorities.items()},
        "certificates": {
            rendered: {"sha256": hash_, "previousSha256": facts.previous.get(rendered, hash_)}
            for rendered, hash_ in facts.fingerprints.items()
        },
        "services": {name: {"address": address} for name, address in facts.addresses.items()},
        "secrets": {name: _Secret(name, hash_) for name, hash_ in facts.secrets.items()},
    }
    if cluster is not None:
        roots["cluster"] = {"name": cluster.name, "properties": cluster.properties}
    if stack is not None:
        roots["stack"] = {"name": stack}
    return roots


class _Clusters(Mapping[str, object]):
    """The template variable `clusters`. It is lazy, because a lookup calls the container engine."""

    def __init__(self, environment: Environment, facts: RuntimeFacts) -> None:
        self._clusters = environment.spec.clusters
        self._find = facts.cluster

    def __getitem__(self, name: str) -> object:
        if name not in list(self):
            raise KeyError(name)
        if (found := self._find(name)) is None:
            return Unknown.ANY
        return {
            "apiServer": found.server,
            "apiAddress": found.api_address,
            "nodeAddresses": found.node_addresses,
            "ca": _bundle(found.ca),
        }

    def __iter__(self) -> Iterator[str]:
        return (cluster.name for cluster in self._clusters)

    def __len__(self) -> int:
        return len(self._clusters)


class _Secret(dict[str, str]):
    """The template variable of a generated secret. No scope holds the secret's value."""

    def __init__(self, name: str, hash_: str) -> None:
        super().__init__(sha256=hash_)
        self.placeholder = f"\0{name}\0{hash_}\0"


def with_secret_values(text: str, read: Callable[[str], bytes]) -> bytes:
    """Encode a text that was rendered `with_secrets`, with the values that *read* returns by name."""
    pieces = _PLACEHOLDER.split(text)
    return b"".join(read(piece) if index % 2 else piece.encode() for index, piece in enumerate(pieces))


def _bundle(pem: str) -> dict[str, str]:
    return {"pem": pem, "base64": b64encode(pem.encode()).decode()}


def with_item(outer: Scope, item: object) -> Scope:
    """Return the template variables inside a for-each: those of *outer*, plus `item`.

    In a nested for-each, the inner item hides the outer one.
    """
    return {**outer, "item": item}


def render(
    text: str, values: Scope, *, max_bytes: int = MAX_FIELD_BYTES, to_text: Callable[[object], str] = as_text
) -> str:
    """Substitute every template in the string. Raises TemplateFailed."""
    if not has_template(text):
        return text
    parts: list[str] = []
    size = 0
    try:
        for piece in parse(text):
            part = piece if isinstance(piece, str) else piece.literal
            if not isinstance(piece, str) and piece.words:
                part = _value(piece, values, to_text)
            parts.append(part)
            size += len(part.encode())
            if size > max_bytes:
                raise TemplateFailed(
                    "FG0131", "the rendered template is too long", why=f"over {max_bytes} bytes"
                )
    except TemplateSyntaxError as broken:
        raise TemplateFailed("FG0130", "invalid template syntax", why=str(broken)) from None
    return "".join(parts)


def _value[T](expression: Expression, values: Scope, convert: Callable[[object], T]) -> T:
    shown = f"{{{{ {expression} }}}}"
    try:
        value = look_up(expression.words, values)
        if isinstance(value, Unknown):
            raise TemplateFailed(
                "FG0131", f"{shown} has no value yet", hint="run `praxis-forge config validate`"
            )
        return convert(value)
    except UndefinedPath as absent:
        hint = f"available: {', '.join(absent.known)}" if absent.known else ""
        raise TemplateFailed("FG0131", f"{shown} has no value", why=str(absent), hint=hint) from None
    except ValueError as no_text:
        raise TemplateFailed("FG0131", f"{shown} {no_text}", hint="select one of its fields") from None


def render_deep(value: object, values: Scope, *, with_secrets: bool = False) -> object:
    """Render every string nested in a value. Mapping keys are not rendered.

    With *with_secrets*, `{{ secrets.NAME }}` becomes a placeholder for `with_secret_values`.
    """
    if isinstance(value, str):
        return render(value, values, to_text=_text_or_placeholder if with_secrets else as_text)
    if isinstance(value, Mapping):
        return {key: render_deep(inner, values, with_secrets=with_secrets) for key, inner in value.items()}
    if isinstance(value, (list, tuple)):
        return [render_deep(inner, values, with_secrets=with_secrets) for inner in value]
    return value


def _text_or_placeholder(value: object) -> str:
    return value.placeholder if isinstance(value, _Secret) else as_text(value)


def render_typed(value: object, values: Scope, typing: Typing, path: Path = ()) -> object:
    """Render a chart's values or a patch. *typing* gives a whole property or item its type."""
    if isinstance(value, Mapping):
        pointer = render_deep(value.get("path"), values) if "op" in value else None
        return {
            key: render_typed(one, values, typing, path_below(path, key, pointer))
            for key, one in value.items()
        }
    if isinstance(value, (list, tuple)):
        return [render_typed(one, values, typing, (*path, index)) for index, one in enumerate(value)]
    if not isinstance(value, str):
        return value
    if whole := whole_property(value):
        found = _value(whole, values, lambda found: typing(found, path))
        if found is not None:
            return found
    return render(value, values, to_text=as_typed)


def render_file(path: str, values: Scope, files: Files) -> bytes:
    """Render a template file. Raises TemplateFailed, or OperationFailed if it is unreadable."""
    data = files.read(path)
    try:
        text = text_of(data)
    except UnicodeDecodeError:
        raise TemplateFailed("FG0130", f"the template {path!r} is not UTF-8 text") from None
    try:
        text = "".join(piece for _, piece in pieces(text, values))
        return render(text, values, max_bytes=MAX_FILE_BYTES).encode()
    except TemplateSyntaxError as error:
        raise TemplateFailed("FG0155", f"the template {path!r} cannot be rendered", why=str(error)) from None
    except TemplateFailed as error:
        error.what = f"{error.what} (in {path})"
        raise


def render_service(service: Service, environment: Environment, facts: RuntimeFacts) -> Service:
    """Render a service's arguments and env, with `cluster` taken from fromCluster. Raises TemplateFailed."""
    cluster = next((c for c in environment.spec.clusters if c.name == service.from_cluster), None)
    values = scope(environment, facts, cluster)
    args = tuple(render(arg, values) for arg in service.args)
    command = tuple(render(word, values) for word in service.command)
    env = {key: render(value, values) for key, value in service.env.items()}
    return service.model_copy(update={"args": args, "command": command, "env": env})


def should_run(when: str | None, values: Scope) -> bool:
    """Evaluate a step's `when`; a step without one always runs. Raises TemplateFailed."""
    try:
        return when is None or bool(condition(when, lambda text: render(text, values)))
    except NoCondition as error:
        raise TemplateFailed("FG0130", f"the step's `when` {error}", hint=error.HELP) from None
