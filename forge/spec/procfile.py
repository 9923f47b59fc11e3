"""Translate a Procfile into services that run as they do under honcho. No I/O.

A Procfile states no order, so there are three kinds of lines:

- A known server, such as PostgreSQL or Redis, starts first and ends last.
- The application, known by names such as `web` and `worker`, starts when `release` has completed.
- Any other line may need the release, or the release may need it. Neither waits for the other, and whichever
  fails is tried again for some time.
"""

import hashlib
import re
from typing import Any, NamedTuple

from forge.spec.parser.nodes import Span
from forge.spec.parser.text import lines_of
from forge.spec.reuse.errors import ReuseError

PROCFILE = "Procfile"
PROCFILES = ("Procfile.dev", PROCFILE)
"""The Procfile names that `config init` looks for, in this order."""
ENV_FILE = ".env"
DEFAULT_PORT = 5000
_PORT_STEP = 100
_MAX_NAME = 32
_RELEASE = "release"
_APPLICATION = frozenset({"web", "worker", "clock", "jobs", "sidekiq", "celery"})
_SERVER_NAMES = frozenset(
    {"db", "database", "pg", "postgres", "postgresql", "mysql", "mariadb", "mongo", "mongodb", "redis"}
    | {"valkey", "memcached", "broker", "rabbitmq", "nats", "kafka", "etcd", "elasticsearch", "minio"}
)
_SERVER_PROGRAMS = frozenset(
    {"postgres", "mysqld", "mysqld_safe", "mariadbd", "mongod", "redis-server", "valkey-server", "memcached"}
    | {"rabbitmq-server", "nats-server", "beanstalkd", "etcd", "elasticsearch", "opensearch", "minio"}
)
_COMMAND_SEPARATOR = re.compile(r"[;&|(]")
_RELEASE_RETRIES = 8
"""The most times that a failing Procfile `release` process is restarted.

It is restarted only if the Procfile has other processes that are not the application, since it may need one
of them. The limit also applies to those of them that are not known servers. With the supervisor's back-off,
the retries take 23 s.
"""
_ENTRY = re.compile(r"([A-Za-z0-9_-]+)\s*:\s*(.+)")
_READS_PORT = re.compile(r"\$\{?PORT\b")


class Line(NamedTuple):
    number: int
    command: str


def is_procfile_name(name: str) -> bool:
    """Whether a file is called like `Procfile`, `Procfile.dev` or `dev.procfile`."""
    return PROCFILE.lower() in name.lower() and not name.endswith((".yaml", ".yml", ".json"))


def name_of_folder(folder: str) -> str:
    """Return a lab's name for a folder. A shortened one ends in a hash, to keep worktrees apart."""
    name = re.sub(r"[^a-z0-9]+", "-", folder.lower()).strip("-")
    if name and len(name) <= _MAX_NAME:
        return name
    digest = hashlib.sha256(folder.encode(errors="replace")).hexdigest()[:6]
    return f"{name[: _MAX_NAME - 7].rstrip('-') or 'lab'}-{digest}"


def procfile_services(
    commands: dict[str, str], first_port: int, env_file: str | None
) -> list[dict[str, Any]]:
    """Return the entries of spec.services for a Procfile, given each process's shell line by name.

    The processes get a PORT that counts up from *first_port* in steps of 100. Their start order and restart
    policy are guessed from their names and commands.
    """
    others = [name for name in commands if name != _RELEASE and not is_application(name)]
    servers = [name for name in others if is_named_like_a_server(name) or runs_a_server(commands[name])]
    retried = set()
    # A Procfile states no order. A process that is not the application may need the release, or may be a
    # database that the release needs. So `release`, and each process that is not a known server, is retried
    # when it fails.
    if others and _RELEASE in commands:
        retried = {_RELEASE, *others}.difference(servers)
    services = []
    for index, (name, line) in enumerate(commands.items()):
        port = first_port + index * _PORT_STEP
        service: dict[str, Any] = {"name": name, "command": ["sh", "-c", line.replace("{{", '{{ "{{" }}')]}
        service["job"] = name == _RELEASE
        if env_file:
            service["envFile"] = env_file
        service["env"] = {"PORT": port}
        if name != _RELEASE and _READS_PORT.search(line):
            service["ports"] = [f"127.0.0.1:{port}:{port}"]
        if is_application(name) and _RELEASE in commands:
            service["dependsOn"] = [{"name": _RELEASE, "condition": "completed"}]
        elif servers and name not in servers:
            service["dependsOn"] = list(servers)
        if name in retried:
            service |= {"restart": "on-failure", "maxRestarts": _RELEASE_RETRIES}
        services.append(service)
    return services


def order_note(services: list[dict[str, Any]]) -> str:
    """Return a note for the user on the start order of the services made from a Procfile.

    The Procfile itself states no order. The note says how `release` is retried and which processes do not
    wait for it. It is empty if `release` is not retried.
    """
    retried = {service["name"]: service for service in services if "maxRestarts" in service}
    release = retried.pop(_RELEASE, None)
    if release is None:
        return ""
    sentences = [f"while `release` fails, it runs up to {_RELEASE_RETRIES} more times"]
    if "dependsOn" in release:
        sentences.append(f"These servers start before it: {', '.join(release['dependsOn'])}")
    if retried:
        sentences.append(f"These lines start beside it, and restart as often: {', '.join(retried)}")
        sentences.append("If one needs the release, give it `dependsOn: {release: {condition: completed}}`")
    return ". ".join(sentences)


def is_application(name: str) -> bool:
    """Return True if a Procfile process's name, like `web` or `mail-worker`, suggests the user's code."""
    return _last_word(name) in _APPLICATION


def is_named_like_a_server(name: str) -> bool:
    """Return True if a Procfile process's name, like `db` or `redis`, suggests a database or broker."""
    return _last_word(name) in _SERVER_NAMES


def runs_a_server(line: str) -> bool:
    """Return True if one of the commands of a shell line runs a known server, such as `redis-server`."""
    for command in _COMMAND_SEPARATOR.split(line):
        words = [word for word in command.split() if word not in ("exec", "env") and "=" not in word]
        if words and words[0].rpartition("/")[2] in _SERVER_PROGRAMS:
            return True
    return False


def _last_word(name: str) -> str:
    """Return a name's last word without trailing digits: `web` for `web2`, `worker` for `mail-worker`."""
    return name.rstrip("0123456789-").rpartition("-")[2]


def procfile_lines(text: str, file: str) -> dict[str, Line]:
    """Parse a Procfile into its lines, by service name.

    Raises ReuseError for a malformed line, which foreman would skip.
    """

    def error(number: int, message: str, help_: str) -> ReuseError:
        return ReuseError("FG0104", message, Span(number, 1, number, 1, file), help_)

    lines: dict[str, Line] = {}
    for number, line in enumerate(map(str.strip, lines_of(text)), start=1):
        if not line or line.startswith("#"):
            continue
        entry = _ENTRY.fullmatch(line)
        name = entry[1].lower().replace("_", "-").strip("-") if entry else ""
        if entry is None or not name:
            raise error(number, "expected NAME: COMMAND", "correct the line, or start it with #")
        if name in lines:
            raise error(number, f'two services would be called "{name}"', "rename one of them")
        lines[name] = Line(number, entry[2])
    if not lines:
        raise error(1, f"{file} has no processes", "add a line such as `web: python3 app.py`")
    return lines
