"""Warn about single-file mounts whose source is replaced by rename.

A file mount pins the inode, so the service never sees an atomically replaced file. A directory mount does.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.source import Source
from praxis_frozen import Frozen

CERTIFICATE_FOLDER = ".forge/runtime/certs"
_LOOKS_LIKE_A_FILE = re.compile(r".*\.(json|ya?ml|toml|conf|cfg|ini|crt|pem|key|txt|env|properties|sock)")


def renamed_files_are_mounted_by_folder(environment: Environment, source: Source) -> Iterator[Problem]:
    known = _FileWriters(tuple(_output_patterns(environment, source)), _writable(environment))
    for index, service in enumerate(environment.spec.services):
        for entry, file in service.bind_sources.items():
            why = known.why_replaced(service.name, file)
            if why:
                path: Path = ("spec", "services", index, "volumes", entry, "source")
                folder, target = posixpath.dirname(file), posixpath.dirname(service.volumes[entry].target)
                message = f"a single file is mounted, and {why}: the service would keep seeing the old file"
                help_ = f"mount the folder: source: {folder}, target: {target}"
                yield source.warning("FG0141", message, path, help=help_)


class _FileWriters(Frozen):
    """The parts of a lab that write its files, and so may replace a mounted file by rename.

    Attributes:
        written: Pairs of a path pattern and a description of the step or certificate that writes such a file.
        writable: The names of the services that mount a directory writably, by directory.
    """

    written: tuple[tuple[re.Pattern[str], str], ...]
    writable: Mapping[str, list[str]]

    def why_replaced(self, service: str, source: str) -> str:
        """Return a phrase that says what may replace the mounted file *source* by rename.

        It is empty if no writer is known. Other services count as writers only if *source* has a well-known
        file extension, since it might otherwise be a directory.
        """
        path = posixpath.normpath(source)
        for pattern, who in self.written:
            if pattern.fullmatch(path):
                return f"{who} replaces it by rename"
        if not _LOOKS_LIKE_A_FILE.fullmatch(posixpath.basename(path)):
            return ""
        for folder in _folders_of(path):
            for other in self.writable.get(folder, ()):
                if other != service:
                    return f'"{other}", which can write its folder, may replace it by rename'
        made_by_the_lab = path.startswith(".forge/runtime/")
        return "runtime files are replaced by rename" if made_by_the_lab else ""


def _writable(environment: Environment) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for service in environment.spec.services:
        for volume in service.volumes:
            if volume.source and not volume.read_only:
                found.setdefault(posixpath.normpath(volume.source), []).append(service.name)
    return found


def _folders_of(path: str) -> Iterator[str]:
    while (folder := posixpath.dirname(path)) not in ("", path):
        yield folder
        path = folder


def _output_patterns(environment: Environment, source: Source) -> Iterator[tuple[re.Pattern[str], str]]:
    """Yield a path pattern and a description of the writer for each step output and certificate file.

    Forge replaces these files by rename.
    """
    for path, step in all_leaf_steps(environment):
        for target in step.output_files().values():
            yield _any_rendering(target), f"the {step.type} step in {source.line(path)}"
    certificates = environment.spec.certificates
    for leaf in certificates.leaves if certificates else ():
        folder = leaf.directory or f"{CERTIFICATE_FOLDER}/{leaf.name}"
        for file in ("tls.crt", "tls.key", "ca.crt"):
            yield _any_rendering(f"{folder}/{file}"), f'the renewal of "{leaf.name}"'
    for authority in certificates.authorities if certificates else ():
        yield (
            _any_rendering(f"{CERTIFICATE_FOLDER}/{authority.name}/ca.crt"),
            f'the renewal of "{authority.name}"',
        )


def _any_rendering(path: str) -> re.Pattern[str]:
    parts = re.split(r"\{\{.*?\}\}", posixpath.normpath(path))
    return re.compile("[^/]+".join(map(re.escape, parts)))
