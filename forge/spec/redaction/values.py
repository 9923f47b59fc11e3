"""Mask possible secrets in configuration values.

Masks env, build arguments, Secret data, input defaults, and any value whose key, flag or `name=` suggests a
secret. A value that is only a template reference stays visible.
"""

import re
from collections.abc import Mapping, Sequence

from forge.spec.parser.nodes import Path

MASK = "***"
_USERINFO = re.compile(r"(?<=://)[^/@\s\"']+(?=@)")
_RUN = re.compile(r"[A-Za-z0-9]{8,}")
_SHORT_OPTION = re.compile(r"(?<!\S)-(?![cm])[A-Za-z]\s*(?![0-9:]+(?!\S))[^\s./{$-][^\s/]*(?!\S)")
"""Matches a one-letter option with a value, such as `-p x`, which may be a password.

The interpreters' `-c` and `-m` are not matched.
"""
_READABLE = re.compile(r"[A-Za-z][a-z]{1,15}(?:[A-Z][a-z]{2,15})*|v[0-9][a-z]+[0-9]")
_WORD = (
    r"(?:password|passwd|passphrase|token|secret|credential|requirepass|masterauth|(?<=[-_.])(?:pass|pwd|pw)"
    r"|(?:api|private|secret|access|signing|encryption|master|license|auth)-?_?key(?:[-_]?base)?)s?"
)
_KEY = re.compile(rf"(?!existing).*{_WORD}", re.IGNORECASE)
_NAME_PART = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z0-9]+(?![a-z])")
_SECRET_PARTS = frozenset(
    {"password", "passwd", "passphrase", "secret", "token", "credential", "credentials"}
)
_SECRET_ENDINGS = frozenset({"pass", "pwd", "pw", "salt", "pin", "dsn"})
_VALUE_ENDINGS = frozenset({"key", "keys", "value", "hash", "data", "json", "base64", "b64", "string", "pem"})
_PUBLIC_KEYS = frozenset({"public", "pub", "topology", "label", "partition", "sort", "cache", "routing"})
"""Words that make a name ending in `key` harmless, as in `public_key` or `sort_key`."""
_BARE_FLAG = re.compile(rf"--?[\w-]*{_WORD}", re.IGNORECASE)
_BEFORE_SECRET = rf"{_WORD}=|(?<![\w-]){_BARE_FLAG.pattern}[ \t]+(?!-)"
_ASSIGNED = re.compile(
    rf"({_BEFORE_SECRET})(?!\{{\{{|\$\{{env:)(\"[^\"]*\"|'[^']*'|[^\s&;|\"']+)", re.IGNORECASE
)
_AUTHORIZATION = re.compile(r"\b(Bearer|Basic)\s+[\w+/=.~-]+", re.IGNORECASE)
_ONE_TEMPLATE = re.compile(r"\{\{[^{}]*\}\}|\$\{env:\w+\}")
_PUBLIC = (("spec", "secrets"), ("spec", "certificates"))  # they hold names, never a secret itself


def without_secrets(value: object, path: Path = (), *, secret: bool = False) -> object:
    """Return a copy of a part of the configuration, with the values that may be secret replaced by `***`.

    *path* is the part's place in forge.yaml. With *secret*, every string and number in it is masked, except
    an empty string or a lone template.
    """
    if isinstance(value, Mapping):
        is_secret_step = value.get("type") == "secret"
        below = {key: secret or _is_secret(key, path, is_secret_step=is_secret_step) for key in value}
        if "value" in value and is_secret_name(str(value.get("name"))):  # a variable, as in a pod
            below["value"] = True
        if path[:2] == ("spec", "inputs") and value.get("secret") is False:
            below["default"] = False
        return {key: without_secrets(inner, (*path, key), secret=below[key]) for key, inner in value.items()}
    if isinstance(value, list):
        return _list(value, path, secret=secret)
    if isinstance(value, str):
        return _text(value, secret=secret)
    return MASK if secret and isinstance(value, (int, float)) and not isinstance(value, bool) else value


def without_userinfo(text: str) -> str:
    """Mask the user and password of URLs, preserving their length."""
    return _USERINFO.sub(lambda m: "*" * len(m[0]), text)


def doubtful_words(words: Sequence[str]) -> set[int]:
    """Return the positions of the arguments that `config show` masks, or that may be a password or token."""
    shown = _list(list(words), (), secret=False)
    doubtful = set()
    for index, word in enumerate(words):
        flag = words[index - 1] if index and len(words[index - 1]) == 2 else ""
        is_readable = all(map(_READABLE.fullmatch, _RUN.findall(word)))
        if shown[index] != word or not is_readable or _SHORT_OPTION.search(f"{flag} {word}"):
            doubtful.add(index)
    return doubtful


def is_secret_name(name: str) -> bool:
    """Whether a name such as DB_PASSWORD suggests a secret value."""
    if _KEY.fullmatch(name):
        return True
    *first, last = [part.lower() for part in _NAME_PART.findall(name)] or [""]
    # In Helm charts, a value such as `existingSecret` is the name of a Secret or of one of its keys, which is
    # not itself secret.
    if first[:1] == ["existing"]:
        return False
    if last == "key" and first:
        return first[-1] not in _PUBLIC_KEYS
    is_variant = last in _VALUE_ENDINGS or last.isdigit()
    return last in _SECRET_ENDINGS or (is_variant and not _SECRET_PARTS.isdisjoint(first))


def _is_secret(key: str, path: Path, *, is_secret_step: bool) -> bool:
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
    if path in ((), ("spec",)) or any(path[: len(p)] == p for p in _PUBLIC):
        return False
    # Forge's own `secrets` fields hold names. A stack may be called `secrets` too, and in a chart's values or
    # a cluster's properties that key usually holds the secrets themselves.
    fields = path[3:] if path[:2] == ("spec", "stacks") else path[2:]
    is_free_form = "values" in fields or "properties" in fields
    if not is_free_form and (key == "secrets" or "secrets" in fields):
        return False
    return is_secret_name(key)


def _list(items: list[object], path: Path, *, secret: bool) -> list[object]:
    """Return a list with its secrets masked, including the argument after a flag such as `--token`."""
    shown: list[object] = []
    behind_flag = False
    for index, item in enumerate(items):
        shown.append(without_secrets(item, (*path, index), secret=secret or behind_flag))
        behind_flag = isinstance(item, str) and _BARE_FLAG.fullmatch(item) is not None
    return shown


def _text(value: str, *, secret: bool) -> str:
    if secret:
        return value if not value or _ONE_TEMPLATE.fullmatch(value) else MASK
    value = _ASSIGNED.sub(rf"\1{MASK}", value)
    return _AUTHORIZATION.sub(rf"\1 {MASK}", without_userinfo(value))
