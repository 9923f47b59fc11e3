"""Find every `{{ }}` template in a configuration, once for each cluster, stack and for-each item.

Each one is recorded with the variables that it can read. `Unknown` stands for values that exist only at run
time. The template and capture rules work on the result.
"""

import posixpath
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Protocol

from forge.spec.expression import (
    NoCondition,
    TemplateSyntaxError,
    UndefinedPath,
    Unknown,
    as_text,
    evaluate_when,
    look_up,
    parse,
)
from forge.spec.fields import DEFAULT_ZONE, MAX_ITEMS
from forge.spec.files import Files
from forge.spec.model import Cluster, Environment
from forge.spec.parser.nodes import Path
from forge.spec.reuse.template_files import pieces
from forge.spec.rules.walk import field_path, templated_fields, texts
from forge.spec.source import Source
from forge.spec.stacks import ForEachStep, Step, StepType
from forge.spec.typed_values import whole_property
from praxis_frozen import Frozen

MAX_STEPS = 50_000
"""The maximum number of steps whose templates are checked during validation.

Nested for-each steps multiply the count. Steps beyond the limit are checked at run time.
"""

type Scope = Mapping[str, object]
_BUNDLE = {"pem": Unknown.LATER, "base64": Unknown.LATER}


class StackInstance(Frozen):
    """One stack as it is applied to one cluster.

    `position` is its index in the cluster's `stacks` list. `cluster` is None for a stack that no cluster
    uses.
    """

    cluster: str | None
    position: int
    stack: str


@dataclass(frozen=True, slots=True, eq=False)
class TemplateUse:
    """A text with `{{ }}` templates, and the variables that those can read.

    Attributes:
        path: The field in forge.yaml that holds the text, or that names its file.
        instance: The stack and cluster that it is rendered for, or None outside a stack.
        order: The position of its step in the stack, from 0, with for-each steps expanded.
        file: The template file that it comes from, or None for forge.yaml.
        lines_above: The number of lines above it in that file, if the text is only a part of the file.
        is_typed: True if the text is one property that keeps its type, and so may be a list or a mapping.
        may_read_secrets: True if the text may hold the value of a generated secret.
    """

    path: Path
    text: str
    scope: Scope
    instance: StackInstance | None = None
    order: int = 0
    file: str | None = None
    lines_above: int = 0
    is_typed: bool = False
    may_read_secrets: bool = False


class Capture(Frozen):
    """A capture step at position `order` in its stack. `key` is None if it is known only at run time."""

    instance: StackInstance
    key: str | None
    order: int
    path: Path


class FileWrite(Frozen):
    """A file that a step writes on behalf of one cluster.

    Two writes with equal `content` are known to write the same text. It holds the names of the step's
    template files, and the cluster's name if the text may depend on the cluster.
    """

    instance: StackInstance
    path: Path
    target: str
    content: tuple[str, ...]


class LeafUse(Frozen):
    """One run of a step other than for-each on one cluster, with the variables for its templates.

    The step is not rendered yet. A step inside a for-each has one LeafUse for each item.
    """

    instance: StackInstance
    path: Path
    step: StepType
    scope: Scope


class ForEachProblem(Frozen):
    """A for-each step whose list is missing, too long or not a list on one cluster.

    `reason` is the rest of a message that starts with the cluster's name, such as `has no property "zones"`.
    """

    cluster: str
    path: Path
    reason: str


@dataclass(slots=True)
class TemplateAnalysis:
    """The template uses, captures and file writes that validation finds in a configuration.

    Attributes:
        bad_conditions: Why a `when` is neither true nor false on some cluster, by its path.
        texts: The text of each template file by path, or None if the file is unreadable.
        steps: The number of steps analysed, counting each cluster and for-each item.
        complete: False if the analysis stopped at MAX_STEPS.
    """

    uses: list[TemplateUse] = field(default_factory=list)
    captures: list[Capture] = field(default_factory=list)
    writes: list[FileWrite] = field(default_factory=list)
    leaves: list[LeafUse] = field(default_factory=list)
    for_each_problems: list[ForEachProblem] = field(default_factory=list)
    bad_conditions: dict[Path, str] = field(default_factory=dict)
    texts: dict[str, str | None] = field(default_factory=dict)
    steps: int = 0
    complete: bool = True


def find(environment: Environment, source: Source, files: Files) -> TemplateAnalysis:
    """Find every template in stacks, services and certificate names, with the variables it can read.

    The result also lists the captures and the files that steps write.
    """
    found = TemplateAnalysis()
    for instance, scope in _stack_instances(environment, source):
        _StackWalker(environment, files, found, instance, scope).stack()
    shared = _shared_scope(environment, source, found)
    found.uses = [replace(use, scope={**shared, **use.scope}) for use in found.uses]
    found.uses += _in_services(environment, shared)
    names = {root: shared[root] for root in ("captures", "clusters", "network", "services")}
    found.uses += (
        TemplateUse(path, text, names) for path, text in certificate_names(environment) if "{{" in text
    )
    return found


def certificate_names(environment: Environment) -> Iterator[tuple[Path, str]]:
    certificates = environment.spec.certificates
    for index, leaf in enumerate(certificates.leaves if certificates else ()):
        yield from texts(leaf.sans, ("spec", "certificates", "leaves", index, "sans"))


class TemplateReader(Protocol):
    """The part of `forge.spec.files.Files` that reads template files."""

    def read(self, path: str, root: str) -> str | None: ...


def in_stack(environment: Environment, files: TemplateReader, instance: StackInstance) -> TemplateAnalysis:
    """Find the templates, captures and written files of one stack on one cluster.

    The configuration must already be validated.
    """
    found = TemplateAnalysis()
    cluster = next(c for c in environment.spec.clusters if c.name == instance.cluster)
    scope = {**_cluster(cluster), "stack": {"name": instance.stack}}
    _StackWalker(environment, files, found, instance, scope).stack()
    return found


def _stack_instances(environment: Environment, source: Source) -> Iterator[tuple[StackInstance, Scope]]:
    stacks = environment.spec.stacks
    unused = dict.fromkeys(stacks)
    for index, cluster in enumerate(environment.spec.clusters):
        root = _cluster(cluster)
        if source.is_damaged(("spec", "clusters", index, "properties")):
            root = {"cluster": {"name": cluster.name, "properties": Unknown.ANY}}
        for position, name in enumerate(cluster.stacks):
            unused.pop(name, None)
            if name in stacks:
                yield StackInstance(cluster.name, position, name), {**root, "stack": {"name": name}}
    for name in unused:
        yield StackInstance(None, 0, name), {"cluster": Unknown.ANY, "stack": {"name": name}}


def _cluster(cluster: Cluster) -> dict[str, object]:
    return {"cluster": {"name": cluster.name, "properties": cluster.properties}}


def _shared_scope(environment: Environment, source: Source, found: TemplateAnalysis) -> dict[str, object]:
    """Return the template variables that every stack and service can read, such as `network`.

    A cluster, service, certificate or secret that validation dropped as invalid still gets its variables, so
    that one mistake does not cause further errors.
    """
    spec = environment.spec
    zone = spec.network.dns_zone if spec.network else None
    leaves = source.names(("spec", "certificates", "leaves"))
    secrets = source.names(("spec", "secrets"))
    whole = {s.name for s in spec.services}
    anywhere = spec.runtime.provider == "embedded"  # on embedded, every service has an address
    services = {s.name for s in spec.services if anywhere or s.network == "environment"}
    services |= source.names(("spec", "services")) - whole
    return {
        "network": {"dnsZone": zone or DEFAULT_ZONE, "pool": Unknown.LATER},
        "captures": _capture_scope(environment, source, found),
        "clusters": dict.fromkeys(source.names(("spec", "clusters")), _cluster_values(None))
        | {cluster.name: _cluster_values(cluster) for cluster in spec.clusters},
        "authorities": dict.fromkeys(source.names(("spec", "certificates", "authorities")), _BUNDLE),
        "certificates": {n: {"sha256": Unknown.LATER, "previousSha256": Unknown.LATER} for n in leaves},
        "services": {n: {"address": Unknown.LATER} for n in services},
        "secrets": {n: {"sha256": Unknown.LATER} for n in secrets},
    }


def _cluster_values(cluster: Cluster | None) -> dict[str, object]:
    nodes: object = Unknown.ANY
    if cluster is not None and cluster.driver != "existing" and not (cluster.kind_config or {}).get("nodes"):
        nodes = [Unknown.LATER] * (cluster.nodes.control_planes + cluster.nodes.workers)
    return {"apiServer": Unknown.LATER, "apiAddress": Unknown.LATER, "nodeAddresses": nodes, "ca": _BUNDLE}


def _capture_scope(environment: Environment, source: Source, found: TemplateAnalysis) -> object:
    if source.is_damaged(("spec", "stacks"), ("spec", "clusters")) or not found.complete:
        return Unknown.ANY
    by_cluster: dict[str, object] = {c.name: {} for c in environment.spec.clusters}
    for capture in found.captures:
        keys = by_cluster.get(capture.instance.cluster or "")
        if capture.instance.cluster is None or not isinstance(keys, dict):
            continue
        if capture.key is None:
            by_cluster[capture.instance.cluster] = Unknown.ANY
        else:
            keys[capture.key] = Unknown.LATER
    return by_cluster


def _in_services(environment: Environment, shared: dict[str, object]) -> Iterator[TemplateUse]:
    clusters = {c.name: c for c in environment.spec.clusters}
    for index, service in enumerate(environment.spec.services):
        scope = shared
        if service.from_cluster is not None:
            known = clusters.get(service.from_cluster)
            scope = {**shared, **(_cluster(known) if known else {"cluster": Unknown.ANY})}
        for key, value in (("env", service.env), ("args", service.args), ("command", service.command)):
            for path, text in texts(value, ("spec", "services", index, key)):
                if "{{" in text:
                    yield TemplateUse(path, text, scope)


@dataclass(slots=True)
class _StackWalker:
    """Collects the templates, captures and written files of one stack on one cluster into `found`.

    `order` counts the steps visited.
    """

    environment: Environment
    files: TemplateReader
    found: TemplateAnalysis
    instance: StackInstance
    scope: Scope
    order: int = 0

    def stack(self) -> None:
        steps = self.environment.spec.stacks[self.instance.stack].steps
        self._steps(steps, ("spec", "stacks", self.instance.stack, "steps"), self.scope)

    def _steps(self, steps: tuple[Step, ...], path: Path, scope: Scope) -> None:
        for index, step in enumerate(steps):
            self.found.steps += 1
            if self.found.steps > MAX_STEPS:
                self.found.complete = False
                return
            self._step(step, (*path, index), scope)

    def _step(self, step: Step, path: Path, scope: Scope) -> None:
        try:
            never = evaluate_when(step.when or "true", lambda text: render_static(text, scope)) is False
        except NoCondition as error:
            self.found.bad_conditions[*path, "when"] = str(error)
            never = False
        for at, text in templated_fields(step, path):
            if "{{" in text and (not never or at[len(path)] == "when"):
                is_typed = at[len(path)] in step.TYPED and whole_property(text) is not None
                may_read = at[len(path)] in step.READS_SECRETS
                self.found.uses.append(
                    TemplateUse(
                        at,
                        text,
                        scope,
                        self.instance,
                        self.order,
                        is_typed=is_typed,
                        may_read_secrets=may_read,
                    )
                )
        # The step's `when` is false on this cluster, so the variables that its other fields read need not
        # exist there.
        if never:
            self.order += 1
            return
        if isinstance(step, ForEachStep):
            for item in self._items(step, path, scope):
                if not self.found.complete:
                    return
                self._steps(step.steps, (*path, "steps"), {**scope, "item": item})
        else:
            self._leaf(step, path, scope)
        self.order += 1

    def _leaf(self, step: StepType, path: Path, scope: Scope) -> None:
        self.found.leaves.append(LeafUse(self.instance, path, step, scope))
        templates = [one for one in step.inputs() if one.IS_TEMPLATE]
        contents = [self._file(one.name, (*path, *one.field), scope) for one in templates]
        content = tuple(one.name for one in templates)
        if not templates or any("{{" in text for text in contents):  # the output may differ by cluster
            content += (self.instance.cluster or "",)
        for field_name, target in step.output_files().items():
            self._write(target, (*path, *field_path(field_name)), scope, content)
        if (key := step.capture_key()) is not None:
            self.found.captures.append(Capture(self.instance, render_static(key, scope), self.order, path))

    def _use(self, path: Path, text: str, scope: Scope, file: str, above: int) -> None:
        self.found.uses.append(TemplateUse(path, text, scope, self.instance, self.order, file, above))

    def _write(self, target: str, path: Path, scope: Scope, content: tuple[str, ...]) -> None:
        name = render_static(target, scope)
        if name is not None:
            self.found.writes.append(FileWrite(self.instance, path, posixpath.normpath(name), content))

    def _file(self, template: str, path: Path, scope: Scope) -> str:
        """Record the templates in a step's template file, and return its text, or "" if it is unreadable."""
        name = render_static(template, scope) or ""
        if name not in self.found.texts:
            self.found.texts[name] = self.files.read(name, self.environment.spec.root) if name else None
        text = self.found.texts[name]
        with suppress(TemplateSyntaxError):  # too large to render, which the plan reports
            for above, piece in pieces(text or "", scope):
                if "{{" in piece:
                    self._use(path, piece, scope, name, above)
        return text or ""

    def _items(self, step: ForEachStep, path: Path, scope: Scope) -> list[object]:
        """Return the items that a for-each step loops over on this cluster.

        If the list is unknown or invalid, the result is the single placeholder `Unknown.ANY`. A list that is
        missing, too long or not a list is also recorded as a problem.
        """
        name, cluster = render_static(step.property, scope), scope.get("cluster")
        properties = cluster.get("properties") if isinstance(cluster, Mapping) else None
        if name is None or not isinstance(properties, Mapping):
            return [Unknown.ANY]
        items = properties.get(name)
        if isinstance(items, list) and len(items) <= MAX_ITEMS:
            return items
        reason = (
            f'has no property "{name}"' if name not in properties else f'has no list in the property "{name}"'
        )
        if isinstance(items, list):
            reason = f'has {len(items)} items in "{name}", and for-each takes at most {MAX_ITEMS}'
        self.found.for_each_problems.append(
            ForEachProblem(self.instance.cluster or "", (*path, "property"), reason)
        )
        return [Unknown.ANY]


def render_static(text: str, scope: Scope) -> str | None:
    """Render a template, or return None if it is invalid or needs runtime values."""
    if "{{" not in text:
        return text
    rendered = ""
    try:
        for piece in parse(text):
            if isinstance(piece, str):
                rendered += piece
            elif not piece.words:
                rendered += piece.literal
            else:
                value = look_up(piece.words, scope)
                if value is Unknown.LATER:
                    return None
                rendered += as_text(value)
    except TemplateSyntaxError, UndefinedPath, ValueError:
        return None
    return rendered


def is_skipped(step: Step, stack: str, cluster: Cluster) -> bool:
    """Whether the step's `when` is already known to be false."""
    known = {**_cluster(cluster), "stack": {"name": stack}}
    with suppress(NoCondition):  # validation reports it
        return evaluate_when(step.when or "true", lambda text: render_static(text, known)) is False
    return False
