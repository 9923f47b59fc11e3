"""Translate a Procfile into a YAML tree for `include`, whose source positions are the Procfile's lines."""

import io
import posixpath
import re

from dotenv.parser import parse_stream

from forge.spec.compose.document import NodeBuilder
from forge.spec.parser.nodes import ListNode, MapNode, Node, Span
from forge.spec.procfile import DEFAULT_PORT, ENV_FILE, procfile_lines, procfile_services
from forge.spec.reuse.errors import ReuseError
from forge.spec.source import Document


def procfile_document(name: str, text: str, env_text: str | None) -> Document:
    """Translate a Procfile into a document with one service for each process.

    *env_text* is the text of the `.env` file beside it, or None if there is none. Raises ReuseError FG0104
    for a malformed Procfile or an invalid PORT.
    """
    folder = posixpath.dirname(name)
    env_file = posixpath.join(folder, ENV_FILE)
    lines = procfile_lines(text, name)
    commands = {service: line.command for service, line in lines.items()}
    first_port = _first_port(env_file, env_text or "")
    builder = NodeBuilder({}, {})
    services: list[Node] = []
    for service in procfile_services(commands, first_port, None if env_text is None else env_file):
        if folder:
            service["workingDir"] = folder
        number = lines[service["name"]].number
        services.append(builder.node(service, Span(number, 1, number, 1, name, is_compose=True)))
    top = Span(1, 1, 1, 1, name, is_compose=True)
    spec = MapNode(top, {"services": ListNode(top, services)}, {"services": top})
    return Document(text, MapNode(top, {"spec": spec}, {"spec": top}))


def _first_port(env_file: str, text: str) -> int:
    port = str(DEFAULT_PORT)
    for binding in parse_stream(io.StringIO(text)):
        if binding.key == "PORT" and binding.value:
            port = binding.value
    if not re.fullmatch("[0-9]{1,5}", port):
        help_ = f"write a number, such as PORT={DEFAULT_PORT}"
        raise ReuseError("FG0104", f"PORT in {ENV_FILE} is not a port", Span(1, 1, 1, 1, env_file), help_)
    return int(port)
