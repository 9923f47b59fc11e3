"""Recognise well-known stores, and find where a lab's services keep their data."""

import os
import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from pathlib import Path, PurePosixPath

from forge.host import git_files
from forge.host.data_folders import data_files
from forge.host.written_files import is_scratch
from forge.plan.data_safety.folders import is_in_state
from forge.spec.model import EnvironmentSpec
from forge.spec.procfile import is_application, is_named_like_a_server, runs_a_server
from forge.spec.services import Service

_STORE = re.compile(
    r"(redis|valkey|postgres|mysql|mariadb|mongo|etcd|nats|rabbitmq|kafka|zookeeper|elasticsearch|opensearch"
    r"|memcached)(d|d_safe|db|ql|-server|-sentinel|-cluster)?"
)
"""The name of a store's image or server program."""
_BEFORE_PROGRAM = re.compile(r"-.*|.*=.*|.*\.sh|sh|bash|exec|env|tini|dumb-init")
_NO_DATA_OPTION = re.compile(r"socket|pid-?file|log-?(file|path|error)|tmpdir", re.IGNORECASE)
"""An option whose path holds nothing that the store needs after a restart."""


def store_of(image: str, command: Sequence[str]) -> str:
    """Return the kind of store that an image or a command runs, such as `redis`, or an empty string."""
    names = [re.split("[:@]", image.rpartition("/")[2])[0]]
    for line in re.split(r"[;&|\n]", " ".join(command)):
        words = [word.rpartition("/")[2] for word in line.split()]
        names += [word for word in words if not _BEFORE_PROGRAM.fullmatch(word)][:1]
    found = next(filter(None, map(_STORE.fullmatch, names)), None)
    return found[1] if found else ""


def is_store(service: Service) -> bool:
    """Return True for a service such as Redis, or one called `db`, which runs no application code."""
    if is_named_like_a_server(service.name):
        return True
    command = (*(service.entrypoint or ()), *service.arguments)
    runs_a_store = store_of(service.image or "", command) or runs_a_server(service.shell_line)
    return bool(runs_a_store) and not is_application(service.name)


def database_files(spec: EnvironmentSpec, root: Path) -> set[Path]:
    """Return the databases in a lab's folder and mounts. One that git holds unchanged follows the branch."""
    places = {(root, "")} if spec.imageless else set()
    for service in spec.services:
        for mount in service.volumes:
            if mount.source and not mount.read_only and not is_in_state(mount.source):
                places.add(((root / mount.source).resolve(), mount.target))
    found: set[Path] = set()
    for top, target in places:
        files = list(data_files(top, target))
        in_git = git_files.files_below(top, ()) if files else {}
        files = [file for file in files if not in_git.get(str(file), ("",))[0]]
        # A server's data directory is named as a whole.
        homes = {file.parent for file in filter(os.path.isfile, files) if not file.suffix}
        homes -= {root, top.parent}
        found.update(path for path in (*files, *homes) if homes.isdisjoint(path.parents))
    return found


def may_hold_data(mount: str, image: str, command: Sequence[str]) -> bool:
    """Return True if a container may keep data below the mount path *mount*.

    A scratch folder such as /tmp counts only if a known store's command names a path in it.
    """
    if not is_scratch(mount):
        return True
    if not store_of(image, command):
        return False
    return any(path.is_relative_to(mount) for path in _data_paths(command))


def first_with_data(mounts: Collection[str], image: str, command: Sequence[str]) -> str:
    """Return the first of a container's mount paths that may hold data, or an empty string."""
    return next((mount for mount in mounts if may_hold_data(mount, image, command)), "")


def saves_nothing(image: str, command: Sequence[str]) -> bool:
    """Return True for a store that writes no data to disk, and so comes back empty from a stop."""
    store = store_of(image, command)
    if store not in ("redis", "valkey"):
        return store == "memcached"
    words = _words(command)
    # As in Redis, the last of a repeated option counts.
    options = dict(pairwise([*words, ""]))
    schedule = options.get("--save")
    takes_no_snapshots = schedule is not None and (not schedule.strip("'\"") or schedule.startswith("--"))
    # A configuration file may turn the append-only file on.
    default = "unknown" if any(word.endswith(".conf") for word in words) else "no"
    return takes_no_snapshots and options.get("--appendonly", default).lower() == "no"


def _data_paths(command: Sequence[str]) -> Iterator[PurePosixPath]:
    for previous, word in pairwise(["", *_words(command)]):
        option, _, value = word.rpartition("=")
        if value.startswith("/") and not _NO_DATA_OPTION.search(option or previous):
            yield PurePosixPath(value)


def _words(command: Sequence[str]) -> list[str]:
    """Return the words of a command, with those of a shell script in it."""
    words = []
    for argument in command:
        lexer = shlex.shlex(argument, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        try:
            words += list(lexer) or [""]
        except ValueError:  # an argument with a lone quote is no script
            words.append(argument)
    return words
