"""Expand `${NAME}` and `${NAME:-default}` in fields of type Address, FilePath and Identity.

Other text is left alone, so a header value or body can contain a literal `${`.
"""

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, ValidationInfo

from praxis_frozen import Frozen

IS_UNSET = "is not set and has no default"
_REFERENCE = re.compile(r"\$\{([^}]*)\}")
_NAME = re.compile(r"([A-Za-z_][A-Za-z0-9_]*)(?::-(.*))?", re.DOTALL)


class LoadContext(Frozen):
    """Context for validating a configuration.

    environ: variables for `${NAME}`.
    folder: the base of relative paths.
    lenient: if true, cross-field validators are skipped, to find an invalid file's other problems.
    """

    environ: Mapping[str, str] = field(default_factory=dict)
    folder: Path = Path()
    lenient: bool = False


def expand(text: str, environ: Mapping[str, str], *, brackets: bool = False) -> str:
    """Return *text* with each `${NAME}` or `${NAME:-default}` replaced by its value in *environ*.

    An empty variable counts as unset. Raises ValueError for a malformed reference, or an unset variable
    without a default.

    With *brackets*, a value that is an IPv6 address is put in brackets, so that `${POD_IP}:80` suits both IP
    families.
    """

    def value(found: re.Match[str]) -> str:
        parsed = _NAME.fullmatch(found[1])
        if parsed is None:
            raise ValueError(f"{found[0]} is not ${{NAME}} or ${{NAME:-default}}")
        name, default = parsed[1], parsed[2]
        chosen = environ.get(name) or default
        if chosen is None:
            raise ValueError(f"the variable {name} {IS_UNSET}")
        is_bare = brackets and not text.endswith("[", 0, found.start()) and _is_ipv6(chosen)
        return f"[{chosen}]" if is_bare else chosen

    return _REFERENCE.sub(value, text)


def _is_ipv6(text: str) -> bool:
    try:
        ipaddress.IPv6Address(text)
    except ValueError:
        return False
    return True


def _load_context(info: ValidationInfo) -> LoadContext:
    return info.context if isinstance(info.context, LoadContext) else LoadContext()


def _address(text: str, info: ValidationInfo) -> str:
    return expand(text, _load_context(info).environ, brackets=True)


def _identity(text: str, info: ValidationInfo) -> str:
    name = expand(text, _load_context(info).environ)
    if text and not name:
        raise ValueError(f"{text} expands to an empty name")  # an empty scope would match any overlay
    return name


def _path(text: str, info: ValidationInfo) -> str:
    given = _load_context(info)
    path = Path(expand(text, given.environ))
    if ".." in path.parts:
        raise ValueError("must not contain '..'")
    return str(given.folder / path)


Address = Annotated[str, AfterValidator(_address)]
"""The type of a `host:port` setting in which `${NAME}` is expanded. Each model checks the format."""

Identity = Annotated[str, AfterValidator(_identity)]
"""The type of a gateway or site name in which `${NAME}` is expanded, so gateways can share a file."""

FilePath = Annotated[str, AfterValidator(_path)]
"""The type of a file path setting: `${NAME}` is expanded, and `..` is rejected.

A relative path is resolved against the configuration's directory.
"""
