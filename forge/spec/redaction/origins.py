"""Classify a lab's values as secret, public or unclassified, by where they come from.

An unclassified value, such as that of an ordinary environment variable, might be secret. It is masked too,
unless it equals a public input or the name of a resource.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote

from forge.spec.parser.nodes import Path
from forge.spec.redaction.free_text import URL_DELIMITER, is_free_text, random_words
from forge.spec.redaction.logs import LogRedactor, credentials_in
from forge.spec.redaction.names import Secrecy, is_secret_name, may_name_secret, may_select_key
from forge.spec.redaction.plain import is_plain_setting
from forge.spec.redaction.spans import COMMAND_KEYS
from forge.spec.redaction.values import MASK, without_secrets

if TYPE_CHECKING:
    from forge.spec.load import Loaded

_SHORT = 6
"""The length below which a value that only might be secret is masked just where no letter adjoins it."""
_SETTING_NAME = re.compile(
    r"(.*_)?(LOG|LEVEL|MODE|ENV|FORMAT|HOST|PORT|REGION|ZONE|LANG|TZ|USER|DB|DATABASE|NAME|VERSION|TAG)",
    re.IGNORECASE,
)
_SETTING_VALUE = re.compile(r"[\w./-]+")
_PORT_NAME = re.compile(r"(.*_|PG)?PORT", re.IGNORECASE)
_PORT_NUMBER = re.compile(r"[0-9]{1,5}")
_THIS_MACHINE = ("localhost", "127.0.0.1", "::1", "0.0.0.0")  # noqa: S104 - compared, not bound
_ARGUMENT = re.compile(r""""([^"]*)"|'([^']*)'|([^\s"';|&]+)""")
_SETTING = re.compile(r"""\b(\w++)["']?[ \t]*[:=][ \t]*["']?([\w.-]+)["']?[ \t]*(?=[,}\]#\r\n]|\Z)""")
_BESIDE_SELECTED_KEY = ("operator", "effect", "name", "secretName")
"""Beside one of these fields, `key` selects a label or an entry of a Secret."""
_KEY_NAME = re.compile(r"[a-z]{1,15}([-_.][a-z]{1,15})*")
_CHART_VALUES = ("spec", "stacks", "", "values")
"""The place in forge.yaml by whose rules a values file is read."""
_PROPERTY = re.compile(r"cluster\.properties\.([\w-]+)")


@dataclass(repr=False)
class KnownValues:
    """The values that a lab uses, grouped by whether they must be masked in output.

    Attributes:
        secret: The values that are known or evident secrets.
        unclassified: The values that might be secret. They are masked unless they are in `public` or `names`.
        public: The values of the inputs with `secret: false`.
        names: The names of the lab and of its clusters, services and images, which every output shows.
        inputs: The values of the inputs without `secret: false`. They are in `secret` or `unclassified` too.
        possible: The values under a name that only may be a secret's, such as `key`. Plans and errors mask
            them, but logs do not.
    """

    secret: set[bytes] = field(default_factory=set)
    unclassified: set[str] = field(default_factory=set)
    public: set[str] = field(default_factory=set)
    names: set[str] = field(default_factory=set)
    inputs: set[str] = field(default_factory=set)
    possible: set[str] = field(default_factory=set)

    def add(self, name: str, value: str) -> None:
        """Record a variable's value, so that it is masked in output.

        The parts that are evidently secret go into `secret`. The whole value goes into `unclassified`, unless
        it is a port number or a local address such as 127.0.0.1.
        """
        self.add_credentials(name, value)
        is_port = _PORT_NAME.fullmatch(name) and _PORT_NUMBER.fullmatch(value)
        if not is_port and value not in _THIS_MACHINE:
            self.unclassified.add(value)

    def add_credentials(self, name: str, value: str) -> None:
        """Record the parts of a variable's value that are evidently secret, so that they get masked.

        These are the whole value if the name suggests a secret, and any credentials in it, such as a URL's
        password. A value that is declared public is skipped, and so is a part with a `{{ }}` template.
        """
        if value not in self.public:
            parts = _with_pieces(value) if is_secret_name(name) else []
            parts += (form for part in credentials_in(value) for form in (part, unquote(part)))
            self.secret.update(_encode(part) for part in parts if "{{" not in part)

    def add_command(self, arguments: Sequence[str]) -> None:
        """Record the credentials in a command, such as the argument after `--requirepass`.

        An argument may be a whole script, whose flags are read in the same way.
        """
        in_scripts = ["".join(groups) for one in arguments for groups in _ARGUMENT.findall(one)]
        for argument in arguments:
            self.add_credentials("", argument)
        for previous, word in (*pairwise(["", *arguments]), *pairwise(in_scripts)):
            flag, _, value = word.partition("=") if word.startswith("-") else (previous, "", word)
            takes_value = flag.startswith("--") and "=" not in flag and not flag.startswith("--no-")
            # A path or a variable only says where the secret is. A password in base64 may begin with `/` too.
            is_location = value.startswith(("/", "./", "$")) and not any(random_words(value))
            if takes_value and not any(map(str.isspace, flag)) and not is_location:
                self.add_credentials(flag, value)

    def with_possible(self) -> KnownValues:
        """Return the values to mask in a plan or an error, which include the `possible` ones."""
        return replace(self, unclassified=self.unclassified | self.possible)

    def texts(self, *, only_secret: bool = False) -> set[str]:
        """Return the values to mask: the secrets, and the unclassified values that are not public.

        With *only_secret*, the unclassified values are left out.
        """
        secrets = {value.decode("utf-8", "replace").strip() for value in self.secret}
        return secrets if only_secret else secrets | (self.unclassified - self.public - self.names)

    def has_secret(self, text: str) -> bool:
        """Whether the text holds a secret or a private input, and so must stay out of the state."""
        private = replace(self, unclassified=self.unclassified & self.inputs)
        return private.redactor().text(text, patterns=False) != text

    def redactor(self, *, only_secret: bool = False) -> LogRedactor:
        doubtful = set() if only_secret else self.unclassified - self.public - self.names
        words = {value for value in doubtful if len(value) < _SHORT and value.isascii()}
        return LogRedactor([*self.secret, *map(_encode, doubtful - words)], words, self.names)


def _known_inputs(loaded: Loaded) -> KnownValues:
    """Classify the `${env:NAME}` inputs and Compose variables in use as secret, public or unclassified."""
    spec = loaded.environment.spec
    private, marked = loaded.private_inputs, {entry.name for entry in spec.inputs if entry.secret}
    known = KnownValues(
        public=set(loaded.inputs.values()) - set(private.values()), inputs=set(private.values())
    )
    known.names = {
        loaded.environment.metadata.name,
        *spec.stacks,
        *(s.image for s in spec.services if s.image),
    }
    for entries in (spec.clusters, spec.services, spec.images, spec.volumes):
        known.names.update(entry.name for entry in entries)
    known.names.update(cluster.node_image for cluster in spec.clusters if cluster.node_image)
    for name, value in private.items():
        known.add(name, value)
        if name in marked:
            known.secret.update(map(_encode, _with_pieces(value)))
    return known


def known_values(loaded: Loaded, chart_values: Iterable[object] = ()) -> KnownValues:
    """Collect a lab's inputs and the values that `config show` masks, for masking them in logs.

    Each value is classified as secret, public or unclassified. *chart_values* has the contents of the helm
    steps' values files, which count as if forge.yaml held them.
    """
    known, spec = _known_inputs(loaded), loaded.environment.spec
    mounted = tuple(volume.target for service in spec.services for volume in service.volumes)
    whole = loaded.environment.model_dump(by_alias=True, mode="json", exclude={"spec": {"inputs"}})
    scalars = _scalars(whole, ())
    for values in chart_values:
        scalars += _scalars(values, _CHART_VALUES)
    texts = [loaded.source.text, *(document.text for document in loaded.source.documents.values())]
    literals = set(_SETTING.findall("\n".join(texts)))
    printed: set[str] = set()
    masked_properties: set[str] = set()
    for scalar in scalars:
        name, value = scalar.name, scalar.text
        known.add_credentials("", value)
        random = set(random_words(value)) if is_free_text(scalar.path) else set()
        known.unclassified |= random
        properties = _properties_in(value, loaded)
        if scalar.secrecy is Secrecy.CERTAIN:
            # A plan prints a variable that the lab's file sets to a plain word, so a log can keep that word.
            is_literal = (name, value) in literals or "values" in scalar.path[3:]
            is_word = is_literal and "env" in scalar.path[3:] and is_plain_setting(scalar.label, value)
            is_setting = is_word or is_harmless_setting(name, value) or value.startswith(mounted)
            if is_secret_name(name) or not is_setting:
                for text in (value, *properties):
                    known.add(name, text)
                masked_properties |= properties
        elif scalar.secrecy is Secrecy.POSSIBLE:
            known.possible |= {value, *properties}
        flag, _, flag_value = value.partition("=")
        if scalar.secrecy is Secrecy.NONE and not (random or may_name_secret(flag) or may_name_secret(name)):
            printed.add(flag_value if flag.startswith("--") else value)
    for command in _commands(whole):
        known.add_command(command)
    # `config show` prints these values in another field, as a gateway's name in its arguments.
    printed -= masked_properties
    known.unclassified -= {value for value in printed if not any(one in value for one in known.inputs if one)}
    return known


def _properties_in(template: str, loaded: Loaded) -> set[str]:
    """Return the values that each `cluster.properties.NAME` in a template has in the lab's clusters."""
    values: set[str] = set()
    for key in _PROPERTY.findall(template):
        values.update(str(cluster.properties.get(key, "")) for cluster in loaded.environment.spec.clusters)
    return values


def is_harmless_setting(name: str, value: str) -> bool:
    """Whether a variable looks like `LOG_LEVEL=info`. Masking such a value would only spoil the logs."""
    return bool(_SETTING_NAME.fullmatch(name) and _SETTING_VALUE.fullmatch(value))


class _Scalar(NamedTuple):
    """One value of the configuration.

    Attributes:
        name: The value's key, or for the `value` of a pod's variable, the variable's name.
        secrecy: CERTAIN if it is masked as a secret or a variable, POSSIBLE if only for a name such as `key`.
    """

    path: Path
    name: str
    text: str
    secrecy: Secrecy

    @property
    def label(self) -> str:
        """The first key above the value that may name a secret, or else the value's own name."""
        keys = [step for step in self.path[3:-1] if isinstance(step, str)]
        return next(filter(may_name_secret, keys), self.name)


def _scalars(settings: object, path: Path) -> list[_Scalar]:
    """Return the strings and numbers of the part of the configuration at *path*."""
    certain = dict(_leaves(without_secrets(settings, path, hides=Secrecy.CERTAIN), path))
    possible = dict(_leaves(without_secrets(settings, path), path))
    leaves = dict(_leaves(settings, path))
    scalars = []
    for place, value in leaves.items():
        keys = [step for step in place if isinstance(step, str)]
        name = keys[-1]
        if name == "value":
            name = str(leaves.get((*place[:-1], "name"), name))
        is_template = "{{" in str(value)  # it is shown, but what it yields is not
        if _is_reference(place, leaves):
            secrecy = Secrecy.NONE
        elif certain[place] == MASK or (is_template and is_secret_name(name)):
            secrecy = Secrecy.CERTAIN
        # A whole section may have such a name, as a chart's `webhook` has. Its settings are no secrets.
        elif (possible[place] == MASK or is_template) and _is_possible(keys, name, str(value)):
            secrecy = Secrecy.POSSIBLE
        else:
            secrecy = Secrecy.NONE
        scalars.append(_Scalar(place, name, str(value), secrecy))
    return scalars


def _is_possible(keys: Sequence[str], name: str, text: str) -> bool:
    """Return True if a value may be a secret, judging by its own key or its parent's, such as `auth`."""
    if text.startswith(("/", "./")):  # it only says where a key is
        return False
    return may_name_secret(name) or (may_name_secret(keys[-2]) and not is_plain_setting(name, text))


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


def _commands(settings: object) -> Iterable[list[str]]:
    """Return the arguments of each command in the configuration."""
    commands: dict[Path, list[str]] = {}
    for path, value in _leaves(settings, ()):
        if path[-2] in COMMAND_KEYS and isinstance(path[-1], int):
            commands.setdefault(path[:-1], []).append(str(value))
    return commands.values()


def _with_pieces(secret: str) -> list[str]:
    """Return a secret and, if it may be a password, its pieces between URL delimiters.

    If the secret is put in a URL unescaped, a client may quote such a piece as a host or path.
    """
    is_password = "://" not in secret and "\n" not in secret and "{{" not in secret
    return [secret, *URL_DELIMITER.split(secret)] if is_password else [secret]


def _encode(value: str) -> bytes:
    return value.encode("utf-8", "replace")
