"""Translate a Compose service into entries of spec.services, one for each replica."""

import posixpath
import re

from forge.spec.compose.health import duration, health_check, milliseconds
from forge.spec.compose.images import image_name
from forge.spec.compose.keys import RENAMED
from forge.spec.compose.mounts import mount_fields
from forge.spec.compose.networks import network_fields
from forge.spec.compose.project import Fields, Project, lab_name, nested
from forge.spec.dependencies import COMPOSE_CONDITIONS
from forge.spec.files import Files

_MAX_REPLICAS = 250
"""The maximum number of replicas of a Compose service.

A lab's default subnet has no more addresses for services.
"""
_RESOLVER_KEYS = ("dns", "dns_opt", "dns_search")
_SWARM_RESTART = {"none": "no", "any": "always"}


def service_entries(name: str, project: Project, files: Files) -> list[Fields]:
    shared = _shared_fields(name, project) | mount_fields(name, project, files)
    names = replica_names(name, project)
    if not names:
        names = [lab_name(name)]
        shared["autoStart"] = False
    if name in project.on_demand:
        shared["autoStart"] = False
    entries = []
    for replica, replica_name in enumerate(names):
        fields = {"name": replica_name, **shared, **network_fields(name, replica, project)}
        entries.append({key: value for key, value in fields.items() if _is_set(key, value)})
    return entries


def _is_set(key: str, value: object) -> bool:
    # An empty `entrypoint` clears the image's entrypoint, so it must be kept.
    if key == "entrypoint":
        return value is not None
    return value not in (None, "", [], {})


def replica_names(name: str, project: Project) -> list[str]:
    service = project.section("services")[name]
    count = service.get("scale", nested(service, "deploy.replicas"))
    if count is None or count == 1:
        return [lab_name(name)]
    if count > _MAX_REPLICAS:
        project.refuse(("services", name, "deploy", "replicas"), f"the limit is {_MAX_REPLICAS}")
        return []
    return [f"{lab_name(name)}-{number}" for number in range(1, count + 1)]


def _shared_fields(name: str, project: Project) -> Fields:
    service = project.section("services")[name]
    environment = service.get("environment", {})
    fields: Fields = {
        "image": image_name(name, project),
        "composeDefaults": True,
        "args": [_literal(word) for word in service.get("command") or ()],
        "env": {key: _literal(value) for key, value in environment.items() if value is not None},
        "unsetEnv": [key for key, value in environment.items() if value is None and key.isidentifier()],
        "user": service.get("user", "").rstrip(":"),  # "${UID}:${GID}" is ":" unless both are exported
        "dependsOn": _dependencies(service, project),
        "healthCheck": health_check(name, project),
        "ulimits": {key: _ulimit(limit) for key, limit in service.get("ulimits", {}).items()},
        "devices": [_device(device) for device in service.get("devices", ())],
        "securityOptions": [_security_option(option, project) for option in service.get("security_opt", ())],
        **_restart(service),
    }
    if "stop_grace_period" in service:
        fields["stopGracePeriod"] = duration(milliseconds(service["stop_grace_period"]))
    for key, field in RENAMED.items():
        value = nested(service, key)
        if key in _RESOLVER_KEYS and value is not None:  # an unset variable leaves a blank entry
            value = [entry for entry in value if entry.strip()]
        if value is not None:
            fields[field] = value
    for key in ("ipc", "pid"):
        if ":" in service.get(key, ""):
            project.refuse(("services", name, key), "services cannot share a namespace")
    return fields


def _literal(text: str) -> str:
    """Escape each `{{` in *text*, so that Forge does not read it as the start of a template."""
    return text.replace("{{", '{{ "{{" }}')


def _dependencies(service: Fields, project: Project) -> list[Fields]:
    dependencies = []
    for name, dependency in service.get("depends_on", {}).items():
        # A dependency with `required: false` is missing from the project when its profile is not active.
        if name not in project.section("services"):
            continue
        for replica in replica_names(name, project):
            dependencies.append({"name": replica, "condition": COMPOSE_CONDITIONS[dependency["condition"]]})
    return dependencies


def _restart(service: Fields) -> Fields:
    policy, _, limit = service.get("restart", "").partition(":")
    if swarm_policy := nested(service, "deploy.restart_policy"):
        policy = swarm_policy.get("condition", policy)
        limit = str(swarm_policy.get("max_attempts", limit))
    fields: Fields = {"restart": _SWARM_RESTART.get(policy, policy)}
    if policy == "on-failure" and limit.isdecimal():
        fields["maxRestarts"] = int(limit) or None
    return fields


def _ulimit(limit: int | Fields) -> int | Fields:
    """Translate a Compose ulimit. A missing `soft` or `hard` becomes 0, because Compose omits zeros."""
    return limit if isinstance(limit, int) else {"soft": limit.get("soft", 0), "hard": limit.get("hard", 0)}


def _device(device: str | Fields) -> str:
    if isinstance(device, str):
        return device
    source: str = device["source"]
    if not source.startswith("/"):  # a CDI name
        return source
    return f"{source}:{device.get('target') or source}:{device.get('permissions') or 'rwm'}"


def _security_option(option: str, project: Project) -> str:
    """Return a `security_opt` entry with the path of its seccomp profile made absolute.

    The engine's client would otherwise look for the profile in the working directory.
    """
    profile = re.fullmatch(r"seccomp[:=](.+)", option)
    if profile is None or profile[1] in ("unconfined", "builtin"):
        return option
    return f"seccomp={posixpath.join(project.folder, profile[1])}"
