"""The set of values that every output masks, and the rules by which a value joins it. No I/O.

A value joins by where it comes from, by its name, or else by its shape. `forge.app.secrets` reads the files
and clusters that feed the set.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import TYPE_CHECKING
from urllib.parse import unquote

from forge.errors import ForgeError
from forge.spec.parser.nodes import Path
from forge.spec.redaction.logs import LogRedactor, credentials_in, is_heading
from forge.spec.redaction.names import (
    Secrecy,
    is_secret_name,
    may_name_secret,
    may_select_key,
    names_connection_detail,
)
from forge.spec.redaction.shape import generated_words, has_token, looks_generated
from forge.spec.redaction.spans import COMMAND_KEYS
from forge.spec.redaction.values import FREE_FORM, MASK, fields_of, without_secrets

if TYPE_CHECKING:
    from forge.spec.load import Loaded

_SHORT = 6
"""The length below which an input without `secret` is masked only where no letter adjoins it."""
_STOCK = frozenset({"null", "none", "secret", "password", "postgres", "mysql", "redis", "root", "admin"})
"""Placeholders and default passwords. Everyone knows them, and errors use them as ordinary words."""
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]*-----END CERTIFICATE-----")
_PEM_BLOCK = re.compile(r"-----BEGIN [A-Z ]+-----[A-Za-z0-9+/=\s]*")
_URL_DELIMITER = re.compile(r"[@:/?#&%]")
_ONE_NAME = re.compile(r"[\w.:@-]+")
_BASE64_LINE = re.compile(r"^[A-Za-z0-9+/]+=*\r?$", re.MULTILINE)
_SHORT_WORD = re.compile(r"[a-z]{1,7}")
_SETTING = re.compile(r"""^[ \t-]*+["']?([\w.-]++)["']?[ \t:=]++["']?([^\s"']++)["',\r]*$""", re.MULTILINE)
_IDENTIFIER_KEY = re.compile(r".*(?:image|repository|tag|digest|sha256|version|name)", re.IGNORECASE)
_PORT_NAME = re.compile(r"(.*_|PG)?PORT", re.IGNORECASE)
_PORT_NUMBER = re.compile(r"[0-9]{1,5}")
_THIS_MACHINE = ("localhost", "127.0.0.1", "::1", "0.0.0.0")  # noqa: S104 - compared, not bound
_ARGUMENT = re.compile(r""""([^"]*)"|'([^']*)'|([^\s"';|&]+)""")
_BESIDE_SELECTED_KEY = ("operator", "effect", "name", "secretName")
"""Beside one of these fields, `key` selects a label or an entry of a Secret."""
_KEY_NAME = re.compile(r"[a-z]{1,15}([-_.][a-z]{1,15})*")
_CHART_VALUES = ("spec", "stacks", "", "values")
"""The place in forge.yaml by whose rules a values file is read."""
_PROPERTY = re.compile(r"cluster\.properties\.([\w-]+)")


@dataclass(repr=False)
class KnownValues:
    """The values to mask in a lab's output. The set is never saved.

    Attributes:
        secret: The values that are masked everywhere.
        inputs: The values of the inputs without `secret`. Forge's own sentences show them.
        public: The values of the inputs with `secret: false`, which join by no name and no shape.
        names: The lab's names, image references and folders, which every output shows whole.
        withheld: For each cluster whose Secrets could not be read, the notice that replaces its output.
        missing_inputs: Names the secret inputs of `up` that the set lacks. A cluster's text may quote them.
        was_input: Recognises the value that a secret input had in an earlier `up`, which a pod may still use.
    """

    secret: set[bytes] = field(default_factory=set)
    inputs: set[str] = field(default_factory=set)
    public: set[str] = field(default_factory=set)
    names: set[str] = field(default_factory=set)
    withheld: dict[str, str] = field(default_factory=dict)
    missing_inputs: ForgeError | None = None
    was_input: Callable[[str], bool] = field(default=lambda _: False)

    def add_marked(self, value: bytes) -> None:
        """Add a secret input, or a generated or captured secret. It joins whole, whatever it says."""
        lines = map(str.strip, value.decode("utf-8", "replace").splitlines())
        self.secret.update([value, *map(_encode, filter(is_heading, lines))])

    def add_input(self, name: str, value: str, *, is_marked: bool = False) -> None:
        """Add an input or a Compose variable, unless it is only a port number or a local address."""
        self.add_credentials(name, value, is_named=is_marked)
        if is_marked or (is_secret_name(name) and value not in self.public):
            self.add_marked(_encode(value))
            self.add_generated(value, only=has_token)
        elif (
            not (_PORT_NAME.fullmatch(name) and _PORT_NUMBER.fullmatch(value)) and value not in _THIS_MACHINE
        ):
            self.inputs.add(value)

    def add_entry(self, key: str, value: bytes, *, has_siblings: bool = False) -> None:
        """Add an entry of a Secret or the like, unless it is a readable host, port, user or database.

        A Secret with several entries often holds settings too, such as `LOG_LEVEL: error`. So with
        *has_siblings*, a short word under a harmless name is left out.
        """
        text = value.decode("utf-8", "replace")
        self.add_credentials("", text)
        if "\n" not in text.strip():  # an error may quote a token alone, such as a webhook's path
            self.add_generated(text, only=has_token)
        if names_connection_detail(key) and _ONE_NAME.fullmatch(text.strip()):
            return
        if has_siblings and _SHORT_WORD.fullmatch(text) and not may_name_secret(key):
            return
        self._add(value)
        is_file = "\n" in text or text.startswith("{")
        if is_file and "\N{REPLACEMENT CHARACTER}" not in text:
            self._add_values_of(text)

    def _add_values_of(self, file: str) -> None:
        """Add the secrets in a file's lines, because a program that has read it logs them alone."""
        found = replace(self, secret=set())
        found.add_generated(_BASE64_LINE.sub("", _PEM_BLOCK.sub(" ", file)))
        for name, setting in _SETTING.findall(file):
            if is_secret_name(name) and not setting.startswith(("/", "$")):
                found.add_credentials(name, setting)
        # As the lines of one value, they cost no encodings of their own.
        if found.secret:
            self.secret.add(b"\n".join(sorted(found.secret)))

    def add_variable(self, name: str, value: str) -> None:
        """Add a variable's value if its name or its shape suggests a secret."""
        self.add_credentials(name, value)
        self.add_generated(value)
        if "\n" not in value.strip() and "{{" not in value and self._is_generated(value):
            self._add(_encode(value))

    def add_generated(self, text: str, only: Callable[[str], bool] = bool) -> None:
        """Add the words of a text that look generated, if they pass the test *only*."""
        # A certificate is public, and `add_credentials` takes a private key as a whole.
        for word in generated_words(_PEM_BLOCK.sub(" ", text)):
            if only(word) and self._is_generated(word):
                self._add(_encode(word))

    def add_credentials(self, name: str, value: str, *, is_named: bool = False) -> None:
        """Add a value whose name suggests a secret, and any credentials in a value, such as a URL's password.

        *is_named* says that it is a secret under any name. A part with a `{{ }}` template is skipped.
        """
        if value not in self.public:
            is_named = is_named or self.was_input(value)
            parts = _with_pieces(value) if is_named or is_secret_name(name) else []
            parts += (form for part in credentials_in(value) for form in (part, unquote(part)))
            for part in parts:
                if "{{" not in part:
                    self._add(_encode(part))

    def add_command(self, arguments: Sequence[str]) -> None:
        """Add the credentials in a command or its script, such as the argument after `--requirepass`."""
        in_scripts = ["".join(groups) for one in arguments for groups in _ARGUMENT.findall(one)]
        for argument in arguments:
            self.add_credentials("", argument)
        for previous, word in (*pairwise(["", *arguments]), *pairwise(in_scripts)):
            flag, _, value = word.partition("=") if word.startswith("-") else (previous, "", word)
            takes_value = flag.startswith("--") and "=" not in flag and not flag.startswith("--no-")
            # A path or a variable only says where the secret is. A password in base64 may begin with `/` too.
            is_location = value.startswith(("/", "./", "$")) and not looks_generated(value)
            if takes_value and not any(map(str.isspace, flag)) and not is_location:
                self.add_credentials(flag, value)

    def texts(self, *, only_secret: bool = False) -> frozenset[str]:
        """Return the values to mask. With *only_secret*, the inputs without `secret` are left out."""
        secrets = frozenset(value.decode("utf-8", "replace").strip() for value in self.secret)
        return secrets if only_secret else secrets | (self.inputs - self.public - self.names)

    def redactor(self, *, only_secret: bool = False) -> LogRedactor:
        inputs = set() if only_secret else self.inputs - self.public - self.names
        words = {value for value in inputs if len(value) < _SHORT and value.isascii()}
        return LogRedactor([*self.secret, *map(_encode, inputs - words)], words, self.names)

    def _add(self, value: bytes) -> None:
        for part in _CERTIFICATE.split(value):
            text = part.decode("utf-8", "replace").strip()
            if text and text.lower() not in _STOCK and text not in self.public and text not in self.names:
                self.secret.add(part)

    def _is_generated(self, text: str) -> bool:
        """Whether a text looks generated apart from the names and inputs in it, which have other rules."""
        if not looks_generated(text):
            return False
        others = {one for one in (*self.names, *self.public, *self.inputs) if len(one) >= _SHORT}
        if any(text in one for one in others):
            return False
        for one in sorted((one for one in others if one in text), key=len, reverse=True):
            text = text.replace(one, " ")
        return looks_generated(text)


def known_values(loaded: Loaded, known: KnownValues | None = None) -> KnownValues:
    """Add a lab's inputs and the secrets that stand in its forge.yaml to a set, and return the set."""
    known = known or KnownValues()
    spec, private = loaded.environment.spec, loaded.private_inputs
    known.public = set(loaded.inputs.values()) - set(private.values())
    known.names.update([loaded.environment.metadata.name, *spec.stacks])
    for entries in (spec.clusters, spec.services, spec.images, spec.volumes):
        known.names.update(entry.name for entry in entries)
    known.names.update(service.image for service in spec.services if service.image)
    known.names.update(cluster.node_image for cluster in spec.clusters if cluster.node_image)
    marked = {entry.name for entry in spec.inputs if entry.secret}
    marked.update(name for project in loaded.compose_projects for name in project.secret_variables)
    for name, value in private.items():
        known.add_input(name, value, is_marked=name in marked)
    whole = loaded.environment.model_dump(by_alias=True, mode="json", exclude={"spec": {"inputs"}})
    add_values(known, loaded, whole, ())
    return known


def add_values(known: KnownValues, loaded: Loaded, settings: object, path: Path = _CHART_VALUES) -> None:
    """Add the secrets in the part of the configuration at *path*, or in a chart's values."""
    leaves = dict(_leaves(settings, path))
    masked = dict(_leaves(without_secrets(_without_templates(settings), path, hides=Secrecy.CERTAIN), path))
    commands: dict[Path, list[str]] = {}
    for place, value in leaves.items():
        text, fields = str(value), fields_of(place)
        name = fields[-1] if fields else ""
        if name == "value":
            name = str(leaves.get((*place[:-1], "name"), name))
        known.add_credentials("", text)
        if place[-2] in COMMAND_KEYS and isinstance(place[-1], int):
            commands.setdefault(place[:-1], []).append(text)
            known.add_generated(text)
        elif not _is_reference(place, leaves):
            for one in (text, *_properties_in(text, loaded)):
                _add_value(known, fields, name, one, is_hidden=masked[place] == MASK)
    for command in commands.values():
        known.add_command(command)


def _without_templates(value: object) -> object:
    """Return a copy of the configuration in which each `{{ }}` template is plain text.

    `without_secrets` never masks a lone template. Masking this copy shows which fields hold secrets, so that
    the values that their templates yield can be masked too.
    """
    if isinstance(value, Mapping):
        return {key: _without_templates(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_without_templates(inner) for inner in value]
    return value.replace("{{", "") if isinstance(value, str) else value


def _add_value(known: KnownValues, fields: Sequence[str], name: str, text: str, *, is_hidden: bool) -> None:
    """Add one configured value. *is_hidden* says that `config show` hides it by position or name."""
    is_variable = "env" in fields or tuple(fields[-3:-1]) == ("build", "args") or fields[-1:] == ["content"]
    is_variable = is_variable and not any(map(is_secret_name, fields[:-1]))
    # A patch is hidden as a whole, also its labels and its `op: replace`.
    is_patch = "patch" in fields and {"data", "stringData", "value"}.isdisjoint(fields)
    # In a section such as `credentials`, an image or a Secret's name is still no secret.
    is_identifier = bool(_IDENTIFIER_KEY.fullmatch(name)) and "data" not in fields
    if is_variable or (is_hidden and is_secret_name(name)):
        known.add_variable(name, text)
    elif is_hidden and not (is_patch or is_identifier or "{{" in text):
        known.add_entry(name, _encode(text))
    elif not is_identifier and any(one in FREE_FORM or one in COMMAND_KEYS for one in fields):
        known.add_generated(text)


def _properties_in(template: str, loaded: Loaded) -> set[str]:
    """Return the values that each `cluster.properties.NAME` in a template has in the lab's clusters."""
    keys = _PROPERTY.findall(template)
    return {str(one.properties.get(key, "")) for key in keys for one in loaded.environment.spec.clusters}


def _is_reference(path: Path, leaves: Mapping[Path, object]) -> bool:
    """Return True if a field holds a name or a path, as `secretKeyRef.key` does, and so is no secret."""
    parent, key = path[:-1], path[-1]
    if key == "name" and isinstance(parent[-1], int):
        return parent[-2] in ("env", "imagePullSecrets")
    if key == "key" and any((*parent, sibling) in leaves for sibling in _BESIDE_SELECTED_KEY):
        return True
    name = str(parent[-1] if isinstance(key, int) else key)
    if "values" in path and may_select_key(name) and _KEY_NAME.fullmatch(str(leaves[path])):
        return True
    return "valueFrom" in parent or parent[-1] == "setFile" or str(parent[-1]).endswith("KeyRef")


def _leaves(value: object, path: Path) -> Iterator[tuple[Path, object]]:
    if isinstance(value, Mapping):
        for key, inner in value.items():
            yield from _leaves(inner, (*path, key))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from _leaves(inner, (*path, index))
    elif len(path) > 1 and value is not None and not isinstance(value, bool):
        yield path, value


def _with_pieces(secret: str) -> list[str]:
    """Return a secret and, if it may be a password, its pieces between URL delimiters.

    If the secret is put in a URL unescaped, a client may quote such a piece as a host or path.
    """
    is_password = "://" not in secret and "\n" not in secret and "{{" not in secret
    return [secret, *_URL_DELIMITER.split(secret)] if is_password else [secret]


def _encode(value: str) -> bytes:
    return value.encode("utf-8", "replace")
