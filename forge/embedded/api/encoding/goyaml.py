"""Parse and write YAML request and response bodies, with kube-apiserver's errors and output style."""

import re
from typing import Any

import yaml

from forge import kubeyaml
from forge.embedded.api.machinery import depth


class YamlError(ValueError):
    """Invalid YAML, with a message close to go-yaml's."""


def parse(text: str) -> Any:
    """Parse the first YAML document. Raises YamlError."""
    try:
        node = next(kubeyaml.documents(text), None)
        return node and kubeyaml.value(node, depth.LEVELS)
    except kubeyaml.ERRORS as error:
        raise YamlError(f"yaml: {_go_message(error)}") from None


def _go_message(error: Exception) -> str:
    if isinstance(error, RecursionError) or re.search("levels deep|maximum nesting depth", str(error)):
        return depth.MESSAGE
    if isinstance(error, yaml.MarkedYAMLError):
        line = error.problem_mark.line if error.problem_mark else 0
        # go-yaml counts lines from 1 in a scanner's error, but from 0 in a parser's.
        if not isinstance(error, yaml.parser.ParserError):
            line += 1
        return f"line {max(line, 1)}: {error.problem}"
    return str(error).partition("\n")[0]


def duplicate_keys(text: str) -> list[str]:
    """Report the duplicate keys of a valid document as go-yaml's strict mode does."""
    found: list[tuple[int, str]] = []
    _walk(next(kubeyaml.documents(text), None), found)
    return [f'  line {line}: key "{key}" already set in map' for line, key in sorted(found)]


def _walk(node: Any, found: list[tuple[int, str]]) -> None:
    if isinstance(node, yaml.MappingNode):
        seen: set[str] = set()
        for key, value in node.value:
            name = str(key.value)
            if name in seen:
                found.append((key.start_mark.line + 1, name))
            seen.add(name)
            _walk(value, found)
    elif isinstance(node, yaml.SequenceNode):
        for item in node.value:
            _walk(item, found)


def write(value: Any) -> bytes:
    """Serialize YAML in block style with sorted keys, like kube-apiserver."""
    return yaml.dump(
        value, Dumper=_Dumper, sort_keys=True, default_flow_style=False, allow_unicode=True, width=10**9
    ).encode()


class _Dumper(yaml.SafeDumper):
    """SafeDumper that never writes anchors."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002 - PyYAML's signature
        return True


def _string(dumper: yaml.SafeDumper, value: str) -> yaml.ScalarNode:
    """Represent multi-line strings as literal blocks, and quote strings that would parse as another type."""
    if "\n" in value:
        return dumper.represent_scalar("tag:yaml.org,2002:str", value, style="|")
    other = kubeyaml.scalar(value) != value
    time = re.match(r"\d{4}-\d\d-\d\d", value)
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style='"' if other or time else None)


_Dumper.add_representer(str, _string)
