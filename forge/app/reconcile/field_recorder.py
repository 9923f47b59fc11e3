"""List the settings of a resource as forge.yaml names them, with those that may be secret hidden. No I/O."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from pydantic.alias_generators import to_camel

from forge.plan.applied_fields import Fields, edits, hidden
from forge.plan.causes import Reason
from forge.plan.fingerprint import has_other_key, hashed_settings
from forge.plan.reports.object_diff import contains_secret
from forge.plan.resources import (
    BalancerResource,
    ClusterResource,
    Driver,
    ImageResource,
    NetworkResource,
    ServiceResource,
)
from forge.plan.values import Change, Desired, Key, Recorded, Verb
from forge.spec.container_settings import ContainerSettings
from forge.spec.fields import SpecModel
from forge.spec.load import Loaded
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.redaction.names import may_name_secret
from forge.spec.redaction.plain import is_plain_command, is_plain_setting
from forge.spec.redaction.values import without_secrets

_KIND_ONLY = {"nodes", "node_image", "kind_config", "ports", "flat_network"}
_COMMANDS = ("args", "command", "entrypoint")
_FREE_TEXT = re.compile(r"env|args|labels|options|content|value|.*Patches.*|.*ExtraArgs")
"""The fields that hold the user's own text, which is shown only if it is a plain word or number."""
_LONGEST_SHOWN = 120


class FieldRecorder:
    """Adds their fields to a lab's desired resources. *key* is the lab's key for hashes."""

    def __init__(self, spec: Environment, loaded: Loaded, key: bytes) -> None:
        self._key = key
        self._private = [value for value in loaded.private_inputs.values() if value]
        # A command that is one string is split after its inputs are filled in.
        self._private_words = set(re.findall(r"[^\s\"']+", " ".join(self._private)))
        documents = loaded.source.documents.values()
        self._compose_text = "\n".join(one.text for one in documents if one.root.span.is_compose)
        lab = spec.spec
        self._compose_services = {
            service.name
            for index, service in enumerate(loaded.environment.spec.services)
            if loaded.source.is_from_compose(("spec", "services", index, "env")) or service.compose_defaults
        }
        lists: dict[str, Iterable[Any]] = {
            "cluster": lab.clusters,
            "service": lab.services,
            "forward": lab.forwards,
            "volume": lab.volumes,
            "image": lab.images,
            "authority": lab.certificates.authorities if lab.certificates else (),
            "certificate": lab.certificates.leaves if lab.certificates else (),
        }
        self._entries: dict[Key, SpecModel] = {}
        for kind, entries in lists.items():
            self._entries.update((Key.of(kind, entry.name), entry) for entry in entries)

    def with_fields(self, desired: Desired) -> Desired:
        """Return the resource with its `fields`, unless its kind has none or a value is not known yet."""
        settings = self._settings(desired) if desired.fingerprint else None
        if settings is None:
            return desired
        fields = {}
        for path, value in _leaves(settings, ()):
            is_shown = self._is_literal(desired.key, path, value) and _is_harmless(path, value)
            if path[0] == "files" and path[-1] == "content":
                is_shown = is_shown and not may_name_secret(settings["files"][path[1]]["target"])
            fields[_dotted(path)] = value if is_shown else hidden(value, self._key)
        return replace(desired, fields=fields)

    def _settings(self, desired: Desired) -> Mapping[str, Any] | None:
        resource = desired.resource
        if isinstance(resource, BalancerResource):
            source = resource.manifest and (resource.manifest.url or resource.manifest.path)
            return {"pool": [resource.pool, *resource.more_pools], "manifest": source}
        if isinstance(resource, NetworkResource):
            return {"subnet": resource.subnet}
        if desired.key not in self._entries:
            return None
        entry = self._entries[desired.key]
        settings = entry.model_dump(mode="json", by_alias=True, include=_compared(desired), exclude={"name"})
        if isinstance(resource, ServiceResource):  # templates are rendered, and env files read
            settings["env"] = {name: value.reveal() for name, value in resource.env.items()}
            settings["command" if settings.get("command") else "args"] = list(resource.args)
        return settings

    def _is_literal(self, key: Key, path: Path, value: object) -> bool:
        """Whether the value stands in forge.yaml or a Compose file, or comes from a public input."""
        texts = [str(one) for one in (value if isinstance(value, list) else [value])]
        if any(private in text for private in self._private for text in texts):
            return False
        if path[0] in _COMMANDS and not self._private_words.isdisjoint(texts):
            return False
        written = self._entries.get(key)
        if key.kind == "service" and path[0] in _COMMANDS[:2]:
            return not any("{{" in word for word in getattr(written, "arguments", ()))
        is_variable = path[0] == "env" or path[:2] == ("build", "args")
        if path[0] == "env" and getattr(written, "env", {}).get(path[1]) != value:
            return False
        is_of_compose = key.name in self._compose_services or (key.kind == "image" and self._compose_text)
        if is_variable and is_of_compose:
            # Compose has already merged its env files and the shell's variables into the service's own.
            line = rf"(?<!\w){re.escape(str(path[-1]))}[\"']?\s*[:=]\s*[\"']?{re.escape(texts[0])}(?![\w.])"
            return bool(re.search(line, self._compose_text))
        return True


def with_edits(
    changes: Iterable[Change], desired: Mapping[Key, Desired], recorded: Mapping[Key, Recorded], key: bytes
) -> tuple[Change, ...]:
    """Return the changes, each with the fields that were edited since its resource was applied."""
    explained = []
    for change in changes:
        after = desired[change.key].fields if change.key in desired else None
        record = recorded.get(change.key)
        if after is None or change.verb not in (Verb.UPDATE, Verb.REPLACE):
            explained.append(change)
        elif record is None or record.fields is None or has_other_key(record, key):
            explained.append(replace(change, are_edits_unknown=change.has(Reason.EDITED)))
        else:
            explained.append(
                replace(change, edits=edits(_still_compared(record.fields, desired[change.key]), after, key))
            )
    return tuple(explained)


def _compared(desired: Desired) -> set[str] | None:
    """Return the names of the settings whose edit changes a resource, or None if all of them do."""
    resource = desired.resource
    if isinstance(resource, ServiceResource):  # its container settings become the hashed `flags`
        return hashed_settings(resource) | ContainerSettings.model_fields.keys()
    if isinstance(resource, ClusterResource) and resource.driver is not Driver.KIND:
        return hashed_settings(resource) - _KIND_ONLY
    if isinstance(resource, ClusterResource | ImageResource):
        return hashed_settings(resource)
    return None


def _still_compared(recorded: Fields, desired: Desired) -> Fields:
    """Drop the recorded settings that cannot change the resource. They would look like removed ones."""
    compared = _compared(desired)
    # A cluster's driver decides which settings count, and a change of the driver does remove the others.
    if compared is None or isinstance(desired.resource, ClusterResource):
        return recorded
    keys = set(map(to_camel, compared))
    return {path: value for path, value in recorded.items() if re.split(r"[.\[]", path)[0] in keys}


def _leaves(value: object, path: Path) -> Iterator[tuple[Path, object]]:
    """Yield each value that is set, with its path. A list of scalars is one value."""
    if isinstance(value, Mapping):
        for name, inner in value.items():
            yield from _leaves(inner, (*path, name))
    elif isinstance(value, list) and any(isinstance(item, (Mapping, list)) for item in value):
        for index, inner in enumerate(value):
            yield from _leaves(inner, (*path, index))
    elif value is not None and value != []:
        yield path, value


def _is_harmless(path: Path, value: object) -> bool:
    texts = [str(one) for one in (value if isinstance(value, list) else [value])]
    names = [step for step in path if isinstance(step, str)]
    if len(path) == 1 and path[0] in _COMMANDS:
        return is_plain_command(texts)
    if "secrets" in names and names[-1] == "value":
        return False
    if any(map(_FREE_TEXT.fullmatch, names)):
        return all(is_plain_setting(".".join(names), text) for text in texts)
    if names[0] == "kindConfig" and may_name_secret(".".join(names)):
        return False
    for text in texts:
        is_one_line = len(text) <= _LONGEST_SHOWN and text.isprintable()
        if not is_one_line or without_secrets(text) != text or contains_secret(text, ()):
            return False
    return True


def _dotted(path: Path) -> str:
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")
