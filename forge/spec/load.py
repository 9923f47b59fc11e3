"""Load forge.yaml: decode, parse, expand, substitute inputs, validate the schema and run the rules.

Loading changes nothing on disk, and its errors mask the values that may be secret.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field, replace
from pathlib import Path

from forge.errors import Place
from forge.spec.checks import check
from forge.spec.compose.choice import NO_CHOICE, ComposeChoice
from forge.spec.compose.project import ComposeReader, ProjectIdentity
from forge.spec.compose.sources import DEFAULT_FILES, is_compose_file
from forge.spec.files import Files, FolderFiles, NoFiles
from forge.spec.images import drop_unwanted_images, qualify
from forge.spec.inputs import retype_rejected, substitute_in_path, substitute_inputs
from forge.spec.model import Environment
from forge.spec.parser.compose import compose
from forge.spec.parser.events import YamlProblem
from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at
from forge.spec.parser.pasted import paste_problem
from forge.spec.parser.text import MAX_BYTES, decode, lines_of
from forge.spec.port_ranges import expand_port_ranges
from forge.spec.problems import STATUS_PATCH, ConfigErrors, Excerpt, Problem, Severity, by_place
from forge.spec.procfile import PROCFILES, name_of_folder
from forge.spec.redaction.excerpts import unparsed_excerpt
from forge.spec.reuse.errors import ReuseError
from forge.spec.reuse.expand import expand, uses_reuse
from forge.spec.reuse.include import IncludeReader
from forge.spec.schema_lookup import all_keys
from forge.spec.shorthand import quote_env_values
from forge.spec.skipped_steps import ignore_skipped_paths
from forge.spec.source import Document, Source, file_name
from forge.spec.validate import validate
from praxis_frozen import Frozen

_NAME = ("metadata", "name")
_PREFIX = ("spec", "runtime", "clusterPrefix")


class Loaded(Frozen):
    """A forge.yaml that was loaded and validated.

    Attributes:
        file: The file's name, as the user gave it.
        digest: The hex SHA-256 of the file and of the files that it includes, before inputs are substituted.
        warnings: The warnings about the file, in source order.
        source: Finds the file and line for a path in the model.
        inputs: The values of the `${env:NAME}` inputs and the non-empty Compose variables in use, by name.
    """

    environment: Environment
    file: str
    digest: str
    warnings: tuple[Problem, ...]
    source: Source
    inputs: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def compose_variables(self) -> dict[str, str]:
        """The variables that included Compose files refer to, with their values. An unset one is empty."""
        variables: dict[str, str] = {}
        for document in self.source.documents.values():
            variables.update(document.variables)
        return variables

    @property
    def compose_projects(self) -> list[ProjectIdentity]:
        """The included Compose projects."""
        return [document.project for document in self.source.documents.values() if document.project]

    @property
    def compose_name(self) -> str:
        """The name of the first Compose project, or "" without one."""
        return next((project.name for project in self.compose_projects), "")

    @property
    def compose_volume_names(self) -> dict[str, str]:
        """The Docker name that Compose would give each of its volumes, by the volume's name in the lab."""
        names: dict[str, str] = {}
        for project in self.compose_projects:
            names.update(project.volume_names)
        return names

    @property
    def compose_replicas(self) -> dict[str, tuple[str, ...]]:
        """A mapping from each Compose service's name in the lab to the names of its replicas."""
        replicas: dict[str, tuple[str, ...]] = {}
        for project in self.compose_projects:
            replicas.update(project.replicas)
        return replicas

    @property
    def protected_volumes(self) -> set[str]:
        """The volumes that `down -v` must keep because forge.yaml itself gives them `keep: true`."""
        protected = set()
        for index, volume in enumerate(self.environment.spec.volumes):
            if volume.keep and not self.source.is_from_compose(("spec", "volumes", index, "keep")):
                protected.add(volume.name)
        return protected

    def with_own_tags(self, images: Collection[str]) -> Loaded:
        """Return the lab with its name appended to the tags of these built images, also in its services."""
        spec, lab = self.environment.spec, self.environment.metadata.name
        tags = {}
        for image in spec.images:
            if image.name in images and image.build is not None and not image.load:
                has_tag = ":" in image.name.rpartition("/")[2]
                tags[qualify(image.name)] = f"{image.name}{'-' if has_tag else ':'}{lab}"
        renamed = {
            "images": tuple(
                one.model_copy(update={"name": tags.get(qualify(one.name), one.name)}) for one in spec.images
            ),
            "services": tuple(
                one.model_copy(update={"image": tags.get(qualify(one.image), one.image)})
                if one.image
                else one
                for one in spec.services
            ),
        }
        environment = self.environment.model_copy(update={"spec": spec.model_copy(update=renamed)})
        return replace(self, environment=environment)

    @property
    def private_inputs(self) -> dict[str, str]:
        """The values of the inputs and Compose variables in use, except inputs with `secret: false`."""
        public = {entry.name for entry in self.environment.spec.inputs if entry.secret is False}
        return {name: value for name, value in self.inputs.items() if name not in public}


def load(  # noqa: PLR0913 - independent options
    path: Path,
    *,
    environ: Mapping[str, str] | None = None,
    files: Files | None = None,
    name: str | None = None,
    read_compose: ComposeReader | None = None,
    choice: ComposeChoice = NO_CHOICE,
    is_for_teardown: bool = False,
    recorded_name: str = "",
    runs_under_name: bool = False,
) -> Loaded:
    """Load and validate the file at *path*.

    `environ` supplies inputs (none by default). `files` supplies referenced files (the disk by default).
    `name` replaces metadata.name and the cluster prefix. An empty prefix stays, unless `runs_under_name` says
    that the lab's clusters already have `name` as their prefix. `read_compose` reads included Compose files.
    `recorded_name` is the name that an earlier run gave a Procfile's lab, whose forge.yaml states none.
    Raises ConfigErrors with every problem, including an unreadable file.
    """
    data = _read(path)
    files = files or FolderFiles(path.parent.resolve())
    derived = recorded_name or name_of_folder(path.resolve().parent.name)
    return load_bytes(
        data,
        str(path),
        environ,
        files,
        name=name,
        read_compose=read_compose,
        choice=choice,
        is_for_teardown=is_for_teardown,
        derived_name=derived,
        runs_under_name=runs_under_name,
    )


def load_bytes(  # noqa: PLR0913 - independent options
    data: bytes,
    file: str = "forge.yaml",
    environ: Mapping[str, str] | None = None,
    files: Files | None = None,
    *,
    name: str | None = None,
    read_compose: ComposeReader | None = None,
    choice: ComposeChoice = NO_CHOICE,
    is_for_teardown: bool = False,
    derived_name: str = "lab",
    runs_under_name: bool = False,
) -> Loaded:
    """Load and validate the content of a forge.yaml, which messages call *file*.

    Without *files*, the files that it references are not checked. Raises ConfigErrors with every problem
    found.
    """
    root, documents, faults = read_tree(data, file, files or NoFiles(), read_compose, choice, environ=environ)
    inputs, unfilled = substitute_inputs(root, environ or {})
    quote_env_values(root)
    drop_unwanted_images(root)
    ignore_skipped_paths(root)
    expand_port_ranges(root)
    _name_after_folder(root, documents, derived_name)
    prefix = at(root, _PREFIX)
    has_empty_prefix = isinstance(prefix, ScalarNode) and prefix.value == ""
    if name is not None:
        # A suite has the unprefixed names as constants. Without them, it may reach the user's own cluster.
        _rename(root, name, with_prefix=runs_under_name or not has_empty_prefix)
    main = documents[""]
    validated = validate(file, main.text, root)
    if retype_rejected(root, (found.path for found in validated.findings)):
        validated = validate(file, main.text, root)
    source = validated.source if root is main.root else replace(validated.source, documents=documents)
    reported = {found.path for found in unfilled}
    findings = [*unfilled, *(found for found in validated.findings if found.path not in reported)]
    problems = [
        *(_yaml_problem(fault, source) for fault in faults),
        *(found.at(source) for found in findings),
    ]
    if has_empty_prefix and runs_under_name:
        message = f'the empty clusterPrefix applies after `down`: the clusters still have the prefix "{name}"'
        problems.append(source.warning("FG0125", message, _PREFIX))
    for document in documents.values():
        problems += document.warnings
        inputs |= {variable: value for variable, value in document.variables.items() if value}
    if validated.environment is not None:
        problems += check(validated.environment, source, files or NoFiles())
    if is_for_teardown:  # a patch that could not be applied is no reason to keep a lab
        problems = [problem for problem in problems if problem.code != STATUS_PATCH]
    # A mistake in a repeated or extended entry appears in every copy of the entry. It is reported only for
    # the first copy.
    if source.documents:
        problems = list({(p.place, p.code, p.message): p for p in reversed(problems)}.values())
    if validated.environment is None or any(p.is_error for p in problems):
        # A Markdown fence or a non-breaking space that was pasted into the file causes errors that do not
        # point to it. If there is one, it is reported in place of those errors.
        raise ConfigErrors(file, _paste_problems(file, documents, problems) or problems)
    digest = hashlib.sha256(data + "".join(d.text for d in documents.values() if d is not main).encode())
    return Loaded(validated.environment, file, digest.hexdigest(), by_place(problems), source, inputs)


def read_tree(
    data: bytes,
    file: str,
    files: Files,
    read_compose: ComposeReader | None = None,
    choice: ComposeChoice = NO_CHOICE,
    *,
    environ: Mapping[str, str] | None = None,
) -> tuple[Node, dict[str, Document], list[YamlProblem]]:
    """Parse forge.yaml, and expand its `include`, `repeat` and `extends`.

    Returns the YAML tree, the parsed files by name, and the YAML problems that were not fatal. Raises
    ConfigErrors.
    """
    faults: list[YamlProblem] = []

    def parse(content: bytes, included: str) -> Document:
        shown = file_name(file, included)
        text = decode(content, shown)
        composed = compose(text, included)
        if not isinstance(composed.root, MapNode) and (pasted := paste_problem(text, shown)):
            raise ConfigErrors(shown, [pasted])
        if composed.root is None:
            unparsed = [_unparsed_problem(fault, shown, text) for fault in composed.faults]
            raise ConfigErrors(shown, unparsed or [_empty(shown, is_included=bool(included))])
        if not isinstance(composed.root, MapNode):
            raise ConfigErrors(shown, [_not_a_mapping(shown)])
        faults.extend(composed.faults)
        return Document(text, composed.root)

    if is_compose_file(file, decode(data, file)):
        raise ConfigErrors(file, [_not_a_lab(file)])
    main = parse(data, "")
    if not uses_reuse(main.root):
        return main.root, {"": main}, faults
    try:
        reader = IncludeReader(
            main, file, files, lambda text, name: parse(text.encode(), name), read_compose, choice
        )
        documents = reader.documents()
        roots = [document.root for document in documents.values()]
        counts: dict[str, str] = {}
        root = expand(roots, lambda count: counts.update(_substitute_early(roots, count, environ or {})))
        documents[""] = replace(documents[""], variables=counts)
        return root, reader.inline_kind_configs(root, environ or {}) | documents, faults
    except ReuseError as error:
        place = Place(file_name(file, error.span.file), error.span.line, error.span.column)
        shown = Excerpt(error.shown, 1, len(error.shown)) if error.shown else None
        problem = Problem(error.code, Severity.ERROR, error.message, place, help=error.help, excerpt=shown)
    raise ConfigErrors(file, [problem])


def _substitute_early(
    roots: Sequence[Node], scalar: ScalarNode, environ: Mapping[str, str]
) -> dict[str, str]:
    """Fill in the inputs of one scalar before the files are merged, and return their values."""
    declared = ListNode(scalar.span)
    for root in roots:
        if isinstance(inputs := at(root, ("spec", "inputs")), ListNode):
            declared.items += inputs.items
    whole = MapNode(scalar.span, {"spec": MapNode(scalar.span, {"inputs": declared})})
    try:
        return substitute_in_path(whole, scalar, environ)
    except ValueError as error:
        (wrong,) = error.args
        raise ReuseError(wrong.code, wrong.message, scalar.span, wrong.help) from None


def _name_after_folder(root: Node, documents: Mapping[str, Document], name: str) -> None:
    """Give a name to a lab that includes a Procfile and states none, so that each worktree has its own."""
    spans = [document.root.span for document in documents.values() if document.root.span.is_compose]
    if spans and isinstance(root, MapNode) and "metadata" not in root.entries:
        value = ScalarNode(spans[0], name, plain=False, text=name)
        root.entries["metadata"] = MapNode(spans[0], {"name": value}, {"name": spans[0]})
        root.keys["metadata"] = spans[0]


def _rename(root: Node, name: str, *, with_prefix: bool) -> None:
    if isinstance(spec := at(root, ("spec",)), MapNode):
        spec.entries.setdefault("runtime", MapNode(spec.span))
        spec.keys.setdefault("runtime", spec.span)
    for *path, key in (_NAME, _PREFIX) if with_prefix else (_NAME,):
        if isinstance(parent := at(root, tuple(path)), MapNode):
            span = parent.entries.get(key, parent).span
            parent.keys.setdefault(key, span)
            parent.entries[key] = ScalarNode(span, name, plain=False, text=name)


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as stream:
            return stream.read(MAX_BYTES + 1)
    except OSError as error:
        why = error.strerror or type(error).__name__
        problem = Problem(
            "FG0100", Severity.ERROR, f"cannot be read: {why}", Place(str(path)), help=_how_to_find(path)
        )
    raise ConfigErrors(str(path), (problem,))


def _how_to_find(path: Path) -> str:
    other = path.with_suffix(".yml")
    if other.exists():
        return f"found {other.name}: rename it, or pass it with --config"
    for name in (*DEFAULT_FILES, *PROCFILES):
        if path.with_name(name).exists():
            return f"found {name}: `praxis-forge config init` writes a forge.yaml that includes it"
    return "pass the file with --config, or create one with `praxis-forge config init`"


def _not_a_lab(file: str) -> Problem:
    name = Path(file).name
    help_ = f"`praxis-forge config init` writes a forge.yaml with `include: [{name}]`; then omit --config"
    if name == "forge.yaml":
        help_ = "rename it to compose.yaml, and run `praxis-forge config init`"
    elif Path(file).with_name("forge.yaml").exists():
        help_ = f"to use it in place of the file that forge.yaml includes, pass --compose-file {name}"
    return Problem("FG0159", Severity.ERROR, "this is a Compose file, not a lab", Place(file), help=help_)


def _paste_problems(file: str, documents: Mapping[str, Document], problems: list[Problem]) -> list[Problem]:
    found = []
    for name, document in documents.items():
        shown = file_name(file, name)
        lines = {
            problem.place.line for problem in problems if problem.is_error and problem.place.file == shown
        }
        if lines and (pasted := paste_problem(document.text, shown, lines)):
            found.append(pasted)
    return found


def _yaml_problem(fault: YamlProblem, source: Source) -> Problem:
    return source.problem_at(fault.code, fault.message, fault.span, help=fault.help)


def _unparsed_problem(fault: YamlProblem, file: str, text: str) -> Problem:
    shown = unparsed_excerpt(lines_of(text), fault.span.line, fault.span.column, all_keys())
    place = Place(file, fault.span.line, fault.span.column)
    return Problem(fault.code, Severity.ERROR, fault.message, place, help=fault.help, excerpt=shown)


def _empty(file: str, *, is_included: bool) -> Problem:
    help_ = "remove it from `include`" if is_included else "write one with `praxis-forge config init`"
    return Problem("FG0101", Severity.ERROR, "the file is empty", Place(file), help=help_)


def _not_a_mapping(file: str) -> Problem:
    help_ = "begin with apiVersion, kind, metadata and spec"
    return Problem("FG0101", Severity.ERROR, "the file is not a mapping", Place(file, 1, 1), help=help_)
