"""Collect a service's variables from its env files, `env` and generated secrets."""

import io
from collections.abc import Iterator

from dotenv.parser import parse_stream

from forge.errors import UsageError
from forge.plan.interfaces.files import Files
from forge.spec.services import Service
from forge.text import text_of


def env_sources(service: Service) -> tuple[str, ...]:
    """List the files that the service's variables are read from."""
    return (*service.env_file, *map(secret_path, service.secrets.values()))


def secret_path(name: str) -> str:
    return f".forge/secrets/{name}/value"


def service_env(service: Service, files: Files) -> dict[str, str]:
    """Return a service's environment variables, from its env files, `env` and generated secrets.

    A later source in that list wins. Raises FG0732 for a missing env file, and FG0104 for a malformed one.
    """
    env = dict(pair for path in service.env_file for pair in read_env_file(path, files))
    secrets = {
        key: read_text(secret_path(name), files).rstrip("\r\n") for key, name in service.secrets.items()
    }
    return {**env, **service.env, **secrets}


def read_env_file(path: str, files: Files) -> Iterator[tuple[str, str]]:
    """Yield the names and values in an env file. `$` is not expanded, and errors never quote a line."""
    for binding in parse_stream(io.StringIO(read_text(path, files), newline=None)):
        if binding.key is not None and binding.value is not None:
            yield binding.key, binding.value
        elif binding.error or binding.key is not None:
            text, line = binding.original
            line += text.removesuffix(text.lstrip()).count("\n")  # it starts at the preceding blank lines
            hint = "correct the line, or start it with #"
            raise UsageError("FG0104", f"{path}:{line}: expected NAME=value", hint=hint, changed=False)


def read_text(path: str, files: Files) -> str:
    data = files.read(path)
    try:
        text: str | None = text_of(data)
    except UnicodeDecodeError:
        text = None
    if text is None or "\0" in text:
        raise UsageError("FG0104", f"{path} is not UTF-8 text", hint="save it as UTF-8", changed=False)
    return text
