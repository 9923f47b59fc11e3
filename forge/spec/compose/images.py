"""The images of a Compose project: their builds, platforms and pull policies."""

import posixpath
import re
from collections.abc import Iterable

from forge.spec.compose.project import Fields, Project, lab_name

_PULLS_IF_MISSING = ("missing", "if_not_present", "build")


def image_name(name: str, project: Project) -> str:
    """Return the image reference of a Compose service.

    A service without `image` gets `PROJECT-SERVICE:forge`, a tag that Compose's own build does not use.
    """
    declared: str | None = project.section("services")[name].get("image")
    return declared or f"{lab_name(project.model['name'])}-{lab_name(name)}:forge"


def images(project: Project) -> dict[str, Fields]:
    """Return a Compose project's entries for spec.images, each keyed by the first service that needs it.

    Only an image with a build, a platform or the pull policy `never` gets an entry.
    """
    entries: dict[str, Fields] = {}
    first_users: dict[str, str] = {}
    for name in project.section("services"):
        reference = image_name(name, project)
        for key, value in _settings(name, project).items():
            first_user = first_users.setdefault(reference, name)
            entry = entries.setdefault(first_user, {"name": reference})
            if entry.setdefault(key, value) != value:
                project.refuse(("services", name, key), f"{first_user} has the same image with another {key}")
    _warn_of_shared_platforms(entries.values(), project)
    return entries


def _warn_of_shared_platforms(entries: Iterable[Fields], project: Project) -> None:
    """Warn about each service that gets a platform from another service with the same image.

    Compose has a platform for each service, and a lab has one for each image.
    """
    platforms = {entry["name"]: entry.get("platform") for entry in entries}
    for name, service in project.section("services").items():
        platform = platforms.get(image_name(name, project))
        if platform and "platform" not in service:
            message = f"{name} runs on {platform}, because another service sets that platform for its image"
            project.warn(("services", name, "image"), message, "give it the same `platform`, or another tag")


def root_of_builds(entries: Iterable[Fields]) -> str:
    """Return the nearest ancestor of the lab's folder that holds all build contexts and Dockerfiles.

    *entries* are entries of spec.images. The result is relative, such as `../..`, and is empty if all those
    paths lie in the lab's folder.
    """
    levels = 0
    for entry in entries:
        build = entry.get("build", {})
        folders = [one.get("path", "") for one in build.get("additionalContexts", {}).values()]
        for path in (build.get("context", ""), build.get("file", ""), *folders):
            levels = max(levels, path.split("/").count(".."))
    return "/".join([".."] * levels)


def _settings(name: str, project: Project) -> Fields:
    service = project.section("services")[name]
    settings: Fields = {}
    if "build" in service:
        settings["build"] = _build(name, project)
    if "platform" in service:
        settings["platform"] = service["platform"]
    policy = service.get("pull_policy", "missing")
    if policy == "never":
        settings["pull"] = "never"
    elif policy not in _PULLS_IF_MISSING:
        message = f"pull_policy of {name} is {policy}, but Forge pulls only an image that is missing"
        project.warn(("services", name, "pull_policy"), message, "update the image with `praxis-forge pull`")
    return settings


def _build(name: str, project: Project) -> Fields:
    build = project.section("services")[name]["build"]
    context = build["context"]
    if not posixpath.isabs(context):
        project.refuse(("services", name, "build", "context"), "it is not a local directory")
        return {}
    fields: Fields = {
        "context": project.relative(context),
        "file": project.relative(posixpath.join(context, build.get("dockerfile", "Dockerfile"))),
    }
    if "args" in build:
        fields["args"] = {key: value for key, value in build["args"].items() if value is not None}
    if "target" in build:
        fields["target"] = build["target"]
    further = {
        "additionalContexts": _additional_contexts(name, project),
        "secrets": _secrets(name, project),
        "ssh": list(map(_ssh_key, build.get("ssh", ()))),
    }
    return fields | {key: value for key, value in further.items() if value}


def _additional_contexts(name: str, project: Project) -> Fields:
    contexts: Fields = {}
    for key, source in project.section("services")[name]["build"].get("additional_contexts", {}).items():
        path = ("services", name, "build", "additional_contexts", key)
        service = source.removeprefix("service:")
        if posixpath.isabs(source):
            contexts[key] = {"path": project.relative(source)}
        elif source.startswith("docker-image://"):
            contexts[key] = {"image": source.removeprefix("docker-image://")}
        elif source.startswith("service:") and service in project.section("services"):
            contexts[key] = {"image": image_name(service, project)}
        elif source.startswith("service:"):
            project.refuse(path, f"the service {service} is not active")
        elif re.match("(https?|git|ssh)://|git@", source):
            contexts[key] = {"url": source}
        else:
            project.refuse(path, "it is not a folder, an image, a service or a URL")
    return contexts


def _secrets(name: str, project: Project) -> list[Fields]:
    """Translate the `build.secrets` of a Compose service into the entries for forge.yaml.

    A secret whose environment variable is unset is left out with a warning. It is not an error, because the
    lab needs the secret only when it builds.
    """
    secrets = []
    for use in project.section("services")[name]["build"].get("secrets", ()):
        declared = project.section("secrets")[use["source"]]
        secret_id = use.get("target") or use["source"]
        variable = declared.get("environment", "")
        if declared.get("file"):
            secrets.append({"id": secret_id, "file": declared["file"]})
        elif project.variables.get(variable):
            secrets.append({"id": secret_id, "value": project.variables[variable]})
        elif variable:
            message = f"the build of {name} gets no secret {secret_id}, because {variable} is unset or empty"
            project.warn(("secrets", use["source"], "environment"), message, "export it, or set it in .env")
    return secrets


def _ssh_key(entry: str) -> Fields:
    """Translate an entry of Compose's `build.ssh` into its fields in forge.yaml.

    Compose prints `default` for the agent, and `ID: PATH` or `ID=PATH` for a key.
    """
    key_id, *path = re.split("=|: ", entry, maxsplit=1)
    return {"id": key_id, "path": path[0]} if any(path) else {"id": key_id}
