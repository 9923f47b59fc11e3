"""Mask possible secrets in configuration values.

Masks env, build arguments, Secret data, input defaults, and any value whose key, flag or `name=` suggests a
secret. A value that is only a template reference stays visible.
"""

import re
from collections.abc import Mapping, Sequence

from forge.spec.parser.nodes import Path
from forge.spec.redaction.names import Secrecy, is_secret_name, secrecy_of

MASK = "***"
_USERINFO = re.compile(r"(?<=://)[^/@\s\"']+(?=@)")
_RUN = re.compile(r"[A-Za-z0-9]{8,}")
_SHORT_OPTION = re.compile(r"(?<!\S)-(?![cm])[A-Za-z]\s*(?![0-9:]+(?!\S))[^\s./{$-][^\s/]*(?!\S)")
"""Matches a one-letter option with a value, such as `-p x`, which may be a password.

The interpreters' `-c` and `-m` are not matched.
"""
_READABLE = re.compile(r"[A-Za-z][a-z]{1,15}(?:[A-Z][a-z]{2,15})*|v[0-9][a-z]+[0-9]")
_FLAG = re.compile(r"--?\w[\w.-]*")
_NAME_BEFORE_VALUE = re.compile(r"(?<![\w.-])(?:(?P<name>[\w.-]++)=|(?P<flag>--?\w[\w.-]*+)[ \t]++(?!-))")
_VALUE = re.compile(r"""(?!\{\{|\$\{env:)("[^"]*"|'[^']*'|[^\s&;|"']+)""")
_AUTHORIZATION = re.compile(r"\b(Bearer|Basic)\s+[\w+/=.~-]+", re.IGNORECASE)
_ONE_TEMPLATE = re.compile(r"\{\{[^{}]*\}\}|\$\{env:\w+\}")
_PUBLIC = (("spec", "secrets"), ("spec", "certificates"))  # they hold names, never a secret itself


FREE_FORM = frozenset(
    {"values", "properties", "data", "patch", "labels", "annotations", "kindConfig", "lists", "options"}
)
"""The fields of forge.yaml whose keys the user chooses."""


def without_secrets(
    value: object, path: Path = (), *, secret: bool = False, hides: Secrecy = Secrecy.POSSIBLE
) -> object:
    """Return a copy of a part of the configuration, with the values that may be secret replaced by `***`.

    Args:
        path: The part's place in forge.yaml.
        secret: Mask every string and number in it, except an empty string or a lone template.
        hides: The least secrecy of a name whose value is masked.
    """
    if isinstance(value, Mapping):
        is_secret_step = value.get("type") == "secret"
        below = {key: secret or _is_secret(key, path, hides, is_secret_step=is_secret_step) for key in value}
        if "value" in value and secrecy_of(str(value.get("name"))) >= hides:  # a variable, as in a pod
            below["value"] = True
        if value.get("kind") == "Secret":  # a custom resource or a chart's values may wrap one
            below |= dict.fromkeys(below.keys() & {"data", "stringData"}, True)
        if value.get("type") == "patch" and str(value.get("resource")).lower().startswith("secret"):
            below["patch"] = True
        if "op" in value and "value" in value and secrecy_of(str(value.get("path"))) >= hides:  # a JSON patch
            below["value"] = True
        if path[:2] == ("spec", "inputs") and value.get("secret") is False:
            below["default"] = False
        return {
            key: without_secrets(inner, (*path, key), secret=below[key], hides=hides)
            for key, inner in value.items()
        }
    if isinstance(value, list):
        return _list(value, path, hides, secret=secret)
    if isinstance(value, str):
        return _text(value, hides, secret=secret)
    return MASK if secret and isinstance(value, (int, float)) and not isinstance(value, bool) else value


def fields_of(path: Path) -> list[str]:
    """Return the field names in a forge.yaml path below its section, without the name of a stack."""
    below = path[3:] if path[:2] == ("spec", "stacks") else path[2:]
    return [step for step in below if isinstance(step, str)]


def without_userinfo(text: str) -> str:
    """Mask the user and password of URLs, preserving their length."""
    return _USERINFO.sub(lambda m: "*" * len(m[0]), text)


def doubtful_words(words: Sequence[str]) -> set[int]:
    """Return the positions of the arguments that `config show` masks, or that may be a password or token."""
    shown = _list(list(words), (), Secrecy.POSSIBLE, secret=False)
    doubtful = set()
    for index, word in enumerate(words):
        flag = words[index - 1] if index and len(words[index - 1]) == 2 else ""
        is_readable = all(map(_READABLE.fullmatch, _RUN.findall(word)))
        if shown[index] != word or not is_readable or _SHORT_OPTION.search(f"{flag} {word}"):
            doubtful.add(index)
    return doubtful


def _is_secret(key: str, path: Path, hides: Secrecy, *, is_secret_step: bool) -> bool:
    """Whether the value under *key* in the forge.yaml mapping at *path* may be secret."""
    if key == "env" or (key == "args" and path[-1:] == ("build",)) or (key == "data" and is_secret_step):
        return True
    if key == "value" and path[-3:-1] == ("build", "secrets"):
        return True
    if key == "stdin" or (*path[-2:-1], key) in (("files", "content"), ("patches", "patch")):
        return True
    # An `x-` extension may hold the YAML anchor of an `env` block. Under spec.stacks, such a key is only the
    # name of a stack.
    if key.startswith("x-") and path != ("spec", "stacks"):
        return True
    if path[:2] == ("spec", "inputs"):
        return key == "default"
    if path in ((), ("spec",), ("spec", "stacks")) or any(path[: len(p)] == p for p in _PUBLIC):
        return False
    # Forge's own `secrets` fields hold names. A stack may be called `secrets` too, and in a chart's values or
    # a cluster's properties that key usually holds the secrets themselves.
    fields = fields_of(path)
    if path[0] != "spec" or not FREE_FORM.isdisjoint(fields):
        return secrecy_of(key) >= hides
    # Forge's own fields, such as a capture's `key`, only look as if they might hold a secret.
    return key != "secrets" and "secrets" not in fields and is_secret_name(key)


def _list(items: list[object], path: Path, hides: Secrecy, *, secret: bool) -> list[object]:
    """Return a list with its secrets masked, including the argument after a flag such as `--token`."""
    shown: list[object] = []
    behind_flag = False
    for index, item in enumerate(items):
        is_flag = isinstance(item, str) and _FLAG.fullmatch(item) is not None
        is_masked = secret or (behind_flag and not str(item).startswith("--"))
        shown.append(without_secrets(item, (*path, index), secret=is_masked, hides=hides))
        behind_flag = is_flag and secrecy_of(str(item)) >= hides
    return shown


def _text(value: str, hides: Secrecy, *, secret: bool) -> str:
    if secret:
        return value if not value or _ONE_TEMPLATE.fullmatch(value) else MASK
    return _AUTHORIZATION.sub(rf"\1 {MASK}", without_userinfo(_without_named_values(value, hides)))


def _without_named_values(text: str, hides: Secrecy) -> str:
    """Mask the value after each `name=` or `--flag` whose name suggests a secret."""
    pieces = []
    done = 0
    for named in _NAME_BEFORE_VALUE.finditer(text):
        if named.start() < done or secrecy_of(named["name"] or named["flag"]) < hides:
            continue
        if value := _VALUE.match(text, named.end()):
            pieces += [text[done : value.start()], MASK]
            done = value.end()
    return "".join(pieces) + text[done:]
