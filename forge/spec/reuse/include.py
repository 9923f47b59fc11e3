"""Find and parse the files that forge.yaml names under `include` and `kindConfig`.

A file is identified by its path relative to the directory of forge.yaml, and forge.yaml itself by the empty
string. A Compose project counts as one file, and is identified by the path of its first Compose file.
"""

import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from forge.spec.compose.choice import (
    NO_CHOICE,
    ComposeChoice,
    add_on_demand,
    chosen_request,
    separate_volumes,
    warn_about_file_variable,
)
from forge.spec.compose.project import ComposeFailed, ComposeReader, ComposeRequest
from forge.spec.compose.sources import DEFAULT_FILES, OVERRIDE_FILES, is_compose_file
from forge.spec.files import MAX_TEMPLATE_BYTES, Files, Found, escapes_root
from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, Span, at, child, display_key
from forge.spec.parser.pasted import paste_problem
from forge.spec.procfile import ENV_FILE, is_procfile_name
from forge.spec.reuse.errors import Budget, ReuseError
from forge.spec.reuse.kind_files import kind_config_paths
from forge.spec.reuse.merge import finish
from forge.spec.source import Document
from forge.spec.suggestions import did_you_mean
from forge.threads import IMPORT_LOCK

MAX_FILES = 64
"""The most files that a lab may include, which also limits their nesting."""

type Parse = Callable[[str, str], Document]
"""A function that parses the text of an included file, given the text and the file's name."""

_PROJECT_KEYS = ("path", "profiles", "envFile")
_HELP = "write a list of relative paths, such as include: [services.yaml]"


@dataclass(slots=True)
class IncludeReader:
    """Reads forge.yaml's included files.

    Raises ReuseError or ConfigErrors. *main* is the parsed forge.yaml, and *file* is its name in messages.
    """

    main: Document
    file: str
    files: Files
    parse: Parse
    read_compose: ComposeReader | None = None
    choice: ComposeChoice = NO_CHOICE
    found: dict[str, Document] = field(default_factory=dict)
    budget: Budget = field(default_factory=Budget)

    @property
    def root(self) -> str:
        """The spec.root of the main file, or `.`. An included file cannot widen it."""
        node = at(self.main.root, ("spec", "root"))
        return (
            node.text if isinstance(node, ScalarNode) and re.fullmatch(r"(\.\./)*\.\./?", node.text) else "."
        )

    def documents(self) -> dict[str, Document]:
        """Return forge.yaml and all included files, parsed, by name.

        Each file appears once, after the files that it includes.
        """
        self._visit(self.main, ("",))
        return self.found

    def first_project(self) -> ComposeRequest | None:
        """Return the `docker compose config` arguments for the first Compose project under `include`.

        Returns None if forge.yaml itself includes none. Nested includes are not searched, and Compose is not
        run.
        """
        entries = _entries(self.main.root.entries.get("include"))
        for entry in entries[:MAX_FILES]:
            if _procfile(entry):
                continue
            if isinstance(entry, MapNode):
                return self._long_request(entry)
            name = self._name(entry)
            if name and is_compose_file(name, self._read(name, entry)):
                siblings = self._compose_files(entries, posixpath.dirname(name))
                return ComposeRequest(self._with_override(siblings))
        return None

    def inline_kind_configs(self, expanded: Node, environ: Mapping[str, str]) -> dict[str, Document]:
        """Replace each path under `kindConfig` by the content of its file. Returns those files."""
        # These modules import the pydantic models, which is slow. `first_project` does not need the models,
        # so they are not imported at the top of the file.
        with IMPORT_LOCK:
            from forge.spec.inputs import substitute_in_path
            from forge.spec.reuse.paths import rebase

        documents: dict[str, Document] = {}
        used: dict[str, str] = {}
        for cluster, path in kind_config_paths(expanded):
            try:
                used |= substitute_in_path(expanded, path, environ)
            except ValueError as error:
                (wrong,) = error.args
                raise ReuseError(wrong.code, wrong.message, path.span, wrong.help) from None
            if re.search(r"^/|\n|^$", path.text):
                help_ = "write the configuration as a mapping, or name a file such as kind.yaml"
                raise ReuseError("FG0150", "expected a relative path", path.span, help_)
            name = self._name(path)
            documents[name] = replace(self.parse(self._read(name, path), name), variables=dict(used))
            cluster.entries["kindConfig"] = finish(documents[name].root, self.budget)
            rebase(cluster.entries["kindConfig"], (), ("kindConfig",))
        return documents

    def _visit(self, document: Document, chain: tuple[str, ...]) -> None:
        """Read and record everything that *document* includes, and then the document itself.

        *chain* lists the files that led to it, and ends with its own name.
        """
        self.budget.spend(document.root.span, document.root.weight)
        entries = _entries(document.root.entries.get("include"))
        for entry in entries:
            if len(self.found) + len(chain) > MAX_FILES:
                raise ReuseError("FG0155", f"more than {MAX_FILES} files are included", entry.span)
            if procfile := _procfile(entry):
                self._add_procfile(procfile)
                continue
            if isinstance(entry, MapNode):
                self._add_project(self._long_request(entry), entry.span)
                continue
            name = self._name(entry)
            if name in chain:
                cycle = (one or posixpath.basename(self.file) for one in (*chain[chain.index(name) :], name))
                message = f"these files include each other: {' -> '.join(cycle)}"
                raise ReuseError("FG0151", message, entry.span, "move what they share to a file of its own")
            if name in self.found:
                continue
            text = self._read(name, entry)
            if not is_compose_file(name, text):
                self._visit(self.parse(text, name), (*chain, name))
                continue
            siblings = self._compose_files(entries, posixpath.dirname(name))
            if name == siblings[0]:
                self._add_project(ComposeRequest(self._with_override(siblings)), entry.span)
        self.found[chain[-1]] = document

    def _compose_files(self, entries: list[ScalarNode | MapNode], folder: str) -> tuple[str, ...]:
        """Return the Compose files among the `include` *entries* that lie in *folder*.

        Together they form one project, as with `docker compose -f a -f b`.
        """
        names = []
        for entry in entries:
            if not isinstance(entry, ScalarNode):
                continue
            name = self._name(entry)
            if name and posixpath.dirname(name) == folder and is_compose_file(name, self._read(name, entry)):
                names.append(name)
        return tuple(dict.fromkeys(names))

    def _with_override(self, names: tuple[str, ...]) -> tuple[str, ...]:
        """Return the Compose files *names*, plus the override file that `docker compose up` would read.

        An override file is added only if it exists and *names* is a single file with a default name.
        """
        folder, first = posixpath.split(names[0])
        if len(names) == 1 and first in DEFAULT_FILES:
            for override in OVERRIDE_FILES:
                name = posixpath.join(folder, override)
                # The text is not needed. Reading registers the path with `up --watch`, which then notices an
                # override file that is created later.
                self.files.read(name, self.root)
                if self.files.find(name, self.root) is not Found.MISSING:
                    return (*names, name)
        return names

    def _long_request(self, entry: MapNode) -> ComposeRequest:
        for key, span in entry.keys.items():
            if key not in _PROJECT_KEYS:
                message = f'unknown key "{display_key(key)}" in include'
                raise ReuseError("FG0150", message, span, did_you_mean(key, _PROJECT_KEYS))
        request = ComposeRequest(
            files=self._existing(child(entry, "path")),
            profiles=tuple(map(_profile, _one_or_more(child(entry, "profiles")))),
            env_files=self._existing(child(entry, "envFile")),
        )
        if not request.files:
            raise ReuseError("FG0150", "expected a relative path", entry.span, _HELP)
        if isinstance(child(entry, "path"), ListNode):
            return request
        return replace(request, files=self._with_override(request.files))

    def _existing(self, paths: Node | None) -> tuple[str, ...]:
        names = []
        for path in map(_path, _one_or_more(paths)):
            names.append(self._name(path))
            self._read(names[-1], path)
        return tuple(names)

    def _add_procfile(self, path: ScalarNode) -> None:
        with IMPORT_LOCK:
            from forge.spec.reuse.procfiles import procfile_document

        name = self._name(path)
        env_text = self.files.read(posixpath.join(posixpath.dirname(name), ENV_FILE), self.root)
        self.found[name] = procfile_document(name, self._read(name, path), env_text)

    def _add_project(self, usual: ComposeRequest, span: Span) -> None:
        with IMPORT_LOCK:
            from forge.spec.compose.document import compose_document

        if self.read_compose is None:
            raise ReuseError("FG0156", "a Compose file cannot be read here", span, "use forge.api.open_lab")
        is_first = not any(document.project for document in self.found.values())
        request = chosen_request(usual, self.choice.flags) if is_first else usual
        texts = {name: self.files.read(name, self.root) or "" for name in request.files}
        try:
            project = self.read_compose(request)
            add_on_demand(project, request, self.choice.services, self.read_compose)
            if (request.files, request.env_files) != (usual.files, usual.env_files):
                project.separate_volumes = separate_volumes(project, usual, self.read_compose)
        except ComposeFailed as error:
            help_ = error.help
            for name, text in texts.items():
                if pasted := paste_problem(text, name):
                    help_ = f"{pasted.place}: {pasted.message}"
            raise ReuseError("FG0156", error.message, span, help_) from None
        if is_first and not self.choice.flags.files:  # as with Compose, a flag wins over the variable
            warn_about_file_variable(project, request)
        document = compose_document(project, texts, self.file, self.files, is_first=is_first)
        for name, earlier in self.found.items():
            shared = _entry_names(earlier) & _entry_names(document)
            if shared and earlier.project:
                message = f"the Compose projects {name} and {request.files[0]} both have {min(shared)}"
                help_ = "rename one, or merge the files: include: [{path: [FIRST, SECOND]}]"
                raise ReuseError("FG0115", message, span, help_)
        self.found[request.files[0]] = document

    def _name(self, entry: ScalarNode) -> str:
        folder, own = posixpath.split(self.file)
        name = posixpath.normpath(posixpath.join(posixpath.dirname(entry.span.file), entry.text))
        # A path may leave the lab's folder and come back, as `../lab/a.yaml` does. It must get the same name
        # as `a.yaml`, so that each file is included once.
        if posixpath.isabs(folder):
            name = posixpath.relpath(posixpath.join(folder, name), folder)
        return "" if name == own else name

    def _read(self, name: str, entry: ScalarNode) -> str:
        is_outside = escapes_root(name, self.root)
        if not is_outside and (text := self.files.read(name, self.root)) is not None:
            return text
        found = Found.OUTSIDE if is_outside else self.files.find(name, self.root)
        if found is Found.OUTSIDE:
            main = posixpath.basename(self.file)
            help_ = f"move it inside, or set spec.root in {main} to a parent directory"
            raise ReuseError(
                "FG0112", f'"{entry.text}" is outside spec.root ({self.root})', entry.span, help_
            )
        why, help_ = {
            Found.MISSING: ("does not exist", "the path is relative to the file that includes it"),
            Found.DIRECTORY: ("is a directory", "name a file in it"),
            Found.FILE: (
                "cannot be read",
                f"it must be readable UTF-8 of at most {MAX_TEMPLATE_BYTES >> 20} MiB",
            ),
        }[found]
        raise ReuseError("FG0150", f'the included file "{entry.text}" {why}', entry.span, help_)


def _entries(include: Node | None) -> list[ScalarNode | MapNode]:
    if include is None:
        return []
    if not isinstance(include, ListNode):
        raise ReuseError("FG0150", "include must be a list", include.span, _HELP)
    return [entry if isinstance(entry, MapNode) else _path(entry) for entry in include.items]


def _procfile(entry: ScalarNode | MapNode) -> ScalarNode | None:
    """Return the path in an `include` entry if the entry is a Procfile, and otherwise None.

    An entry is a Procfile if its file name says so, or if it is written `procfile: PATH`.
    """
    if isinstance(entry, ScalarNode):
        return entry if is_procfile_name(posixpath.basename(entry.text)) else None
    return _path(entry.entries["procfile"]) if list(entry.entries) == ["procfile"] else None


def _path(entry: Node) -> ScalarNode:
    if isinstance(entry, (ListNode, MapNode)) or not entry.value or entry.text.startswith("/"):
        raise ReuseError("FG0150", "expected a relative path", entry.span, _HELP)
    if re.search(r"\$\{env:|\{\{|://", entry.text):
        raise ReuseError("FG0150", "include takes no inputs, templates or URLs", entry.span, _HELP)
    return entry


def _profile(entry: Node) -> str:
    if not isinstance(entry, ScalarNode) or not re.fullmatch(r"\*|\w[\w.-]*", entry.text):
        help_ = "write profiles: [debug], or set COMPOSE_PROFILES"
        raise ReuseError("FG0150", "expected the name of a profile", entry.span, help_)
    return entry.text


def _one_or_more(node: Node | None) -> list[Node]:
    if node is None:
        return []
    return node.items if isinstance(node, ListNode) else [node]


def _entry_names(document: Document) -> set[str]:
    names = set()
    for section in ("services", "volumes"):
        for entry in _one_or_more(at(document.root, ("spec", section))):
            if isinstance(name := child(entry, "name"), ScalarNode):
                names.add(f"{section}.{name.text}")
    return names
