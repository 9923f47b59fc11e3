"""Classify a lab's values as secret, public or unclassified, by where they come from.

An unclassified value, such as that of an ordinary environment variable, might be secret. It is masked too,
unless it equals a public input or the name of a resource.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING
from urllib.parse import unquote

from forge.spec.redaction.logs import LogRedactor, credentials_in
from forge.spec.redaction.names import Secrecy, is_secret_name, may_name_secret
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
_URL_DELIMITER = re.compile(r"[@:/?#&%]")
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
    """

    secret: set[bytes] = field(default_factory=set)
    unclassified: set[str] = field(default_factory=set)
    public: set[str] = field(default_factory=set)
    names: set[str] = field(default_factory=set)
    inputs: set[str] = field(default_factory=set)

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


def known_values(loaded: Loaded) -> KnownValues:
    """Collect a lab's inputs and the values that `config show` masks, for masking them in logs.

    Each value is classified as secret, public or unclassified.
    """
    known, spec = _known_inputs(loaded), loaded.environment.spec
    mounted = tuple(volume.target for service in spec.services for volume in service.volumes)
    whole = loaded.environment.model_dump(by_alias=True, mode="json", exclude={"spec": {"inputs"}})
    printed: set[str] = set()
    masked_properties: set[str] = set()
    for name, value, is_masked in _strings("", whole, without_secrets(whole, hides=Secrecy.CERTAIN)):
        flag, _, flag_value = value.partition("=")
        if not is_masked and not may_name_secret(flag) and not may_name_secret(name):
            printed.add(flag_value if flag.startswith("--") else value)
        known.add_credentials("", value)
        is_setting = is_harmless_setting(name, value)
        if is_masked and (is_secret_name(name) or not (is_setting or value.startswith(mounted))):
            known.add(name, value)
            for key in _PROPERTY.findall(value):
                for cluster in spec.clusters:
                    known.add(name, str(cluster.properties.get(key, "")))
                    masked_properties.add(str(cluster.properties.get(key, "")))
    # `config show` prints these values in another field, as a gateway's name in its arguments.
    printed -= masked_properties
    known.unclassified -= {value for value in printed if not any(one in value for one in known.inputs if one)}
    return known


def is_harmless_setting(name: str, value: str) -> bool:
    """Whether a variable looks like `LOG_LEVEL=info`. Masking such a value would only spoil the logs."""
    return bool(_SETTING_NAME.fullmatch(name) and _SETTING_VALUE.fullmatch(value))


def _strings(key: str, value: object, shown: object) -> Iterator[tuple[str, str, bool]]:
    """Yield (key, text, needs masking) for each scalar in the configuration *value*.

    *shown* is the same tree as `config show` prints it. A scalar needs masking if it is masked there, or if
    it is a template under a key that suggests a secret.
    """
    if isinstance(value, Mapping) and isinstance(shown, Mapping):
        for name, inner in value.items():
            yield from _strings(name, inner, shown[name])
    elif isinstance(value, list) and isinstance(shown, list):
        for pair in zip(value, shown, strict=True):
            yield from _strings(key, *pair)
    else:
        yield key, str(value), shown == MASK or (is_secret_name(key) and "{{" in str(value))


def _with_pieces(secret: str) -> list[str]:
    """Return a secret and, if it may be a password, its pieces between URL delimiters.

    If the secret is put in a URL unescaped, a client may quote such a piece as a host or path.
    """
    is_password = "://" not in secret and "\n" not in secret and "{{" not in secret
    return [secret, *_URL_DELIMITER.split(secret)] if is_password else [secret]


def _encode(value: str) -> bytes:
    return value.encode("utf-8", "replace")
