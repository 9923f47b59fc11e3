"""Check that references to stacks, clusters, volumes, authorities and secrets resolve."""

import posixpath
from collections.abc import Collection, Iterator

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.mounts import CERTIFICATE_FOLDER
from forge.spec.rules.paths import used_paths
from forge.spec.source import Source
from forge.spec.suggestions import did_you_mean

_CLUSTERS: Path = ("spec", "clusters")
_STACKS: Path = ("spec", "stacks")


def stacks_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    declared = source.names(_STACKS)
    for index, cluster in enumerate(environment.spec.clusters):
        for entry, stack in enumerate(cluster.stacks):
            if stack not in declared:
                message = f'cluster "{cluster.name}" uses the stack "{stack}", which is not in spec.stacks'
                yield _unknown(source, message, stack, declared, (*_CLUSTERS, index, "stacks", entry))


def clusters_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    declared = source.names(_CLUSTERS)
    for path, cluster in _named_clusters(environment):
        if cluster not in declared:
            message = f'there is no cluster "{cluster}"'
            yield _unknown(source, message, cluster, declared, path)


def stacks_waited_for_are_applied(environment: Environment, source: Source) -> Iterator[Problem]:
    clusters = {c.name: c for c in environment.spec.clusters}
    declared = source.names(_CLUSTERS)
    for index, service in enumerate(environment.spec.services):
        for entry, after in enumerate(service.after):
            path: Path = ("spec", "services", index, "after", entry)
            name, _, stack = after.partition("/")
            if name not in declared:
                yield _unknown(source, f'there is no cluster "{name}"', name, declared, path)
            elif name in clusters and stack not in clusters[name].stacks:
                message = f'cluster "{name}" does not use a stack "{stack}"'
                yield _unknown(source, message, stack, clusters[name].stacks, path)


def volumes_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    declared = source.names(("spec", "volumes"))
    for index, service in enumerate(environment.spec.services):
        for entry, volume in enumerate(service.volumes):
            if volume.name is not None and volume.name not in declared:
                path: Path = ("spec", "services", index, "volumes", entry, "name")
                message = f'there is no volume "{volume.name}" in spec.volumes'
                yield _unknown(source, message, volume.name, declared, path)


def authorities_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    certificates = environment.spec.certificates
    declared = source.names(("spec", "certificates", "authorities"))
    for index, leaf in enumerate(certificates.leaves if certificates else ()):
        if leaf.authority not in declared:
            path: Path = ("spec", "certificates", "leaves", index, "authority")
            message = f'leaf "{leaf.name}" refers to the unknown authority "{leaf.authority}"'
            yield _unknown(source, message, leaf.authority, declared, path)


def secrets_exist(environment: Environment, source: Source) -> Iterator[Problem]:
    declared = source.names(("spec", "secrets"))
    binary = {secret.name for secret in environment.spec.secrets if secret.encoding == "raw"}
    for index, service in enumerate(environment.spec.services):
        for variable, name in service.secrets.items():
            path = ("spec", "services", index, "secrets", variable)
            if name not in declared:
                yield _unknown(source, "no such secret in spec.secrets", name, declared, path)
            elif name in binary:
                message = "a variable cannot hold a raw secret"
                yield source.problem("FG0105", message, path, help="set its encoding to hex or base64")
            elif variable in service.env:
                yield source.problem("FG0115", f"{variable} is also set in env", path, help="remove one")


def generated_files_are_declared(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report paths under .forge/secrets or .forge/runtime/certs that name no secret or certificate."""
    secrets = source.names(("spec", "secrets"))
    certificates = source.names(("spec", "certificates", "leaves"))
    certificates |= source.names(("spec", "certificates", "authorities"))
    for used in used_paths(environment):
        parts = posixpath.normpath(used.path).split("/")
        names_a_secret = parts[:2] == [".forge", "secrets"] and len(parts) > 2 and "{{" not in parts[2]
        if names_a_secret and parts[2] not in secrets:
            message = f'spec.secrets has no "{parts[2]}", so this file is never created'
            yield _unknown(source, message, parts[2], secrets, used.at)
        made_elsewhere = used.made or len(parts) < 4 or "{{" in used.path
        if parts[:3] == CERTIFICATE_FOLDER.split("/") and not made_elsewhere and parts[3] not in certificates:
            message = f'spec.certificates has no "{parts[3]}", so Forge does not create this file'
            help_ = did_you_mean(parts[3], certificates)
            yield source.warning("FG0121", message, used.at, help=help_)


def _named_clusters(environment: Environment) -> Iterator[tuple[Path, str]]:
    spec = environment.spec
    for index, service in enumerate(spec.services):
        if service.from_cluster is not None:
            yield ("spec", "services", index, "fromCluster"), service.from_cluster
    for index, forward in enumerate(spec.forwards):
        yield ("spec", "forwards", index, "cluster"), forward.cluster
    for index, file in enumerate(spec.kubeconfigs):
        for entry, name in enumerate(file.clusters):
            yield ("spec", "kubeconfigs", index, "clusters", entry), name
    for index, image in enumerate(spec.images):
        if image.load != ("all",):
            for entry, name in enumerate(image.load):
                yield ("spec", "images", index, "load", entry), name
    for field in ("authorities", "leaves"):
        for index, certificate in enumerate(getattr(spec.certificates, field, ())):
            for entry, target in enumerate(certificate.secrets):
                yield ("spec", "certificates", field, index, "secrets", entry, "cluster"), target.cluster


def _unknown(source: Source, message: str, name: str, declared: Collection[str], path: Path) -> Problem:
    return source.problem("FG0121", message, path, help=did_you_mean(name, declared))
