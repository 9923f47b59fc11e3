"""Validation of names, labels and keys, with kube-apiserver's messages.

Each validator returns a list of errors, which is empty for a valid value.
"""

import re
from collections.abc import Callable

type NameValidator = Callable[[str], list[str]]

_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = rf"{_LABEL}(\.{_LABEL})*"
_DNS1035 = r"[a-z]([-a-z0-9]*[a-z0-9])?"
_QUALIFIED = r"([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_LABEL_VALUE = rf"({_QUALIFIED})?"
_CONFIG_KEY = r"[-._a-zA-Z0-9]+"


def _regex(message: str, pattern: str, *examples: str) -> str:
    rendered = ",  or ".join(f"'{e}'" for e in examples)
    return f"{message} (e.g. {rendered}, regex used for validation is '{pattern}')"


_SUBDOMAIN_ERROR = _regex(
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', "
    "and must start and end with an alphanumeric character",
    _SUBDOMAIN,
    "example.com",
)
_LABEL_ERROR = _regex(
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', "
    "and must start and end with an alphanumeric character",
    _LABEL,
    "my-name",
    "123-abc",
)
_DNS1035_ERROR = _regex(
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', "
    "start with an alphabetic character, and end with an alphanumeric character",
    _DNS1035,
    "my-name",
    "abc-123",
)
_PART_ERROR = _regex(
    "must consist of alphanumeric characters, '-', '_' or '.', "
    "and must start and end with an alphanumeric character",
    _QUALIFIED,
    "MyName",
    "my.name",
    "123-abc",
)
_VALUE_ERROR = _regex(
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', "
    "and must start and end with an alphanumeric character",
    _LABEL_VALUE,
    "MyValue",
    "my_value",
    "12345",
)
_KEY_ERROR = _regex(
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
    _CONFIG_KEY,
    "key.name",
    "KEY_NAME",
    "key-name",
)


def _at_most(value: str, limit: int) -> list[str]:
    return [f"must be no more than {limit} characters"] if len(value) > limit else []


def subdomain(value: str) -> list[str]:
    """Validate an RFC 1123 subdomain of at most 253 characters."""
    errors = [] if re.fullmatch(_SUBDOMAIN, value) else [_SUBDOMAIN_ERROR]
    return _at_most(value, 253) + errors


def label(value: str) -> list[str]:
    """Validate an RFC 1123 label of at most 63 characters."""
    errors = _at_most(value, 63)
    if not re.fullmatch(_LABEL, value):
        errors.append("must not contain dots" if re.fullmatch(_SUBDOMAIN, value) else _LABEL_ERROR)
    return errors


def service(value: str) -> list[str]:
    """Validate a Service name, which must be a DNS-1035 label."""
    return _at_most(value, 63) + ([] if re.fullmatch(_DNS1035, value) else [_DNS1035_ERROR])


def path_segment(value: str) -> list[str]:
    """Validate a name that only has to be a safe URL path segment, as for roles and bindings."""
    if value in (".", ".."):
        return [f"may not be '{value}'"]
    return [f"may not contain '{c}'" for c in "/%" if c in value]


def qualified_name(value: str) -> list[str]:
    """Validate a `[prefix/]name`, as used by label keys and finalizers."""
    prefix, slash, name = value.rpartition("/")
    if "/" in prefix:
        optional = "with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
        return [f"a qualified name {_PART_ERROR} {optional}"]
    errors: list[str] = []
    if slash:
        errors += (
            [f"prefix part {w}" for w in subdomain(prefix)] if prefix else ["prefix part must be non-empty"]
        )
    if not name:
        errors.append("name part must be non-empty")
    errors += [f"name part {w}" for w in _at_most(name, 63)]
    if not re.fullmatch(_QUALIFIED, name):
        errors.append(f"name part {_PART_ERROR}")
    return errors


def label_value(value: str) -> list[str]:
    return _at_most(value, 63) + ([] if re.fullmatch(_LABEL_VALUE, value) else [_VALUE_ERROR])


def config_key(value: str) -> list[str]:
    """Validate a ConfigMap or Secret key, which may become a file name."""
    errors = _at_most(value, 253)
    if not re.fullmatch(_CONFIG_KEY, value):
        errors.append(_KEY_ERROR)
    elif value in (".", ".."):
        errors.append(f"must not be '{value}'")
    elif value.startswith(".."):
        errors.append("must not start with '..'")
    return errors


def mask_trailing_dash(value: str) -> str:
    """Replace the end of a generateName that ends in a dash, so that it passes name validation."""
    return value[:-2] + "a" if len(value) > 1 and value.endswith("-") else value


NAME_RULES: dict[str, NameValidator] = {
    "Namespace": label,
    "Service": service,
    "Role": path_segment,
    "ClusterRole": path_segment,
    "RoleBinding": path_segment,
    "ClusterRoleBinding": path_segment,
}


def rule_for(kind: str, group: str) -> NameValidator:
    """Return the function that validates the names of a kind. The default is an RFC 1123 subdomain."""
    builtin = group in ("", "rbac.authorization.k8s.io")
    return NAME_RULES.get(kind, subdomain) if builtin else subdomain
