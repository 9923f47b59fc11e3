"""Parse a file of resources as strictly as an API server does with `kubectl apply --validate=strict`."""

import base64
import json
from collections.abc import Iterator
from typing import Annotated, Any, Final

import yaml
from pydantic import BaseModel, Field, ValidationError

from grid.crd.network import NetworkSpec
from grid.crd.network_policies import PressurePolicy, ScoringPolicy
from grid.crd.provider import ProviderSpec
from grid.crd.site import SiteSpec
from grid.folder.layout import KEY_PATTERN, NAME_PATTERN, FolderError
from grid.folder.paid_apis import CAPS
from grid.kube.api import GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, SECRET, Document
from grid.seal.chain import authorities

_MAX_VALUES: Final = 200_000

type Location = tuple[int | str, ...]
_Name = Annotated[str, Field(pattern=NAME_PATTERN)]
_Key = Annotated[str, Field(pattern=KEY_PATTERN)]


class _Metadata(BaseModel, defer_build=True):
    name: _Name
    namespace: _Name | None = None
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}


class _Manifest(BaseModel, defer_build=True):
    api_version: str = Field(alias="apiVersion")
    kind: str
    metadata: _Metadata


class _Network(_Manifest):
    spec: NetworkSpec


class _Site(_Manifest):
    spec: SiteSpec


class _Provider(_Manifest):
    spec: ProviderSpec


class _Secret(_Manifest):
    type: str = "Opaque"
    data: dict[_Key, str] = {}
    string_data: dict[_Key, str] = Field(default={}, alias="stringData")


KINDS: Final = {kind.name: kind for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, SECRET)}
_MODELS: Final[dict[str, type[_Manifest]]] = {
    GRID_NETWORK.name: _Network,
    GRID_SITE.name: _Site,
    INFERENCE_PROVIDER.name: _Provider,
    SECRET.name: _Secret,
}


def parse_manifests(file: str, content: bytes, namespace: str) -> tuple[Document, ...]:
    """Parse and validate the resources in a YAML file. Raises FolderError if any is invalid.

    *namespace* is given to each Secret that has no namespace of its own. The rules that depend on a stored
    object are in `paid_apis`.
    """
    try:
        nodes = list(yaml.compose_all(content, yaml.SafeLoader))
        if sum(_count_values(node, {}) for node in nodes) > _MAX_VALUES:
            raise FolderError(
                f"{file}: has more than {_MAX_VALUES:,} values once its aliases are expanded; split it"
            )
        documents = list(yaml.safe_load_all(content))
        problems = []
        for node, document in zip(nodes, documents, strict=True):
            for line, problem in _problems(node, document):
                problems.append(f"{file}:{line}: {problem}")
    except yaml.MarkedYAMLError as error:
        is_scanning = isinstance(error, yaml.scanner.ScannerError)
        mark = (is_scanning and error.context_mark) or error.problem_mark
        where = f"{file}:{mark.line + 1}" if mark else file
        raise FolderError(f"{where}: not valid YAML; check its indentation and quotes") from None
    # PyYAML does not check a tagged value, so `!!bool x` and `!!timestamp x` fail with other errors.
    except yaml.YAMLError, ValueError, RecursionError, LookupError, AttributeError:
        raise FolderError(f"{file}: not valid YAML in UTF-8") from None
    if problems:
        raise FolderError(*problems)
    return tuple(_as_stored(document, namespace) for document in documents if document is not None)


def _count_values(node: yaml.Node, counted: dict[int, int]) -> int:
    """Count the values that a YAML node has once its aliases are expanded, without expanding them.

    Nested aliases can multiply a small file without bound.
    """
    if id(node) not in counted:
        total = 1
        if isinstance(node, yaml.MappingNode):
            total += sum(_count_values(value, counted) for _, value in node.value)
        elif isinstance(node, yaml.SequenceNode):
            total += sum(_count_values(item, counted) for item in node.value)
        counted[id(node)] = total
    return counted[id(node)]


def _problems(node: yaml.Node, document: Any) -> Iterator[tuple[int, str]]:
    """Yield the line number and message of each validation error in one YAML document."""
    if document is None:
        return
    yield from _ambiguities(node)
    for location, problem in _invalid_fields(document):
        path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
        yield _line(node, location), f"{path.removeprefix('.')}: {problem}"


def _ambiguities(node: yaml.Node) -> Iterator[tuple[int, str]]:
    """Yield the line and message for each thing that a YAML parser would silently change.

    Examples are a repeated key, an empty spending cap, and text that looks like a date.
    """
    if isinstance(node, yaml.MappingNode):
        seen = set()
        for key, value in node.value:
            if key.value in seen:
                yield key.start_mark.line + 1, f"{key.value} is set twice; remove one"
            seen.add(key.value)
            if key.tag.rpartition(":")[2] not in {"str", "merge"}:
                yield key.start_mark.line + 1, "put this key in quotes"
            if key.value in CAPS and value.value == "":
                why = f"{key.value} is empty: write `{key.value}: 100`, or `{key.value}: null` for no limit"
                yield key.start_mark.line + 1, why
            yield from _ambiguities(value)
    elif isinstance(node, yaml.SequenceNode):
        for item in node.value:
            yield from _ambiguities(item)
    elif node.tag.rpartition(":")[2] in {"timestamp", "binary"}:
        yield node.start_mark.line + 1, "put this value in quotes"


def _invalid_fields(document: Any) -> Iterator[tuple[Location, str]]:
    kind = KINDS.get(str(document.get("kind"))) if isinstance(document, dict) else None
    if kind is None:
        yield ("kind",), f"must be one of {', '.join(KINDS)}"
        return
    if document.get("apiVersion") != kind.api_version:
        yield ("apiVersion",), f"must be {kind.api_version}"
        return
    text = json.dumps(document, default=lambda _: None, skipkeys=True)
    try:
        manifest = _MODELS[kind.name].model_validate_json(text, strict=True, extra="forbid", by_name=False)
    except ValidationError as invalid:
        for error in invalid.errors():
            is_unknown = error["type"] == "extra_forbidden"
            yield error["loc"], "unknown field; correct or remove it" if is_unknown else error["msg"]
        return
    yield from _dropped_fields(document, manifest.model_dump(by_alias=True, exclude_unset=True), ())
    yield from _broken_rules(manifest)


def _dropped_fields(given: Any, read: Any, location: Location) -> Iterator[tuple[Location, str]]:
    """Yield an error for each field that pydantic dropped silently, such as one spelt in snake case."""
    if isinstance(given, dict) and isinstance(read, dict):
        for name, value in given.items():
            if name in read:
                yield from _dropped_fields(value, read[name], (*location, name))
            else:
                yield (*location, name), "unknown field; correct or remove it"
    elif isinstance(given, list):
        for index, value in enumerate(given):
            yield from _dropped_fields(value, read[index], (*location, index))


def _broken_rules(manifest: _Manifest) -> Iterator[tuple[Location, str]]:
    """Yield violations of rules that only an API server would check: base64 and the CRDs' CEL rules."""
    match manifest:
        case _Secret(data=data):
            for key, value in data.items():
                try:
                    base64.b64decode(value, validate=True)
                except ValueError:
                    yield ("data", key), "must be base64; put plain text in stringData"
        case _Site(spec=site):
            if site.egress and site.gateway_endpoint and site.egress.address != site.gateway_endpoint.address:
                (message,) = SiteSpec.rules().values()
                yield ("spec", "egress"), message
        case _Network(spec=network):
            if network.trust and not authorities(network.trust.ca_bundle):
                yield ("spec", "trust", "caBundle"), "must hold CA certificates in PEM, and no key"
            scoring = network.scoring_policy
            if scoring and scoring.weights and scoring.strategy != "combined":
                (message,) = ScoringPolicy.rules().values()
                yield ("spec", "scoringPolicy"), message
            pressure = network.admission_policy.pressure if network.admission_policy else PressurePolicy()
            if pressure.exit_threshold >= pressure.enter_threshold:
                (message,) = PressurePolicy.rules().values()
                yield ("spec", "admissionPolicy", "pressure"), message
        case _:
            pass


def _line(node: yaml.Node, location: Location) -> int:
    """Return the line of a field, or of its nearest parent that the document has."""
    line = node.start_mark.line
    for part in location:
        if isinstance(node, yaml.MappingNode):
            entries = {key.value: (key, value) for key, value in node.value}
        elif isinstance(node, yaml.SequenceNode):
            entries = {index: (item, item) for index, item in enumerate(node.value)}
        else:
            break
        if part not in entries:
            break
        start, node = entries[part]
        line = start.start_mark.line
    return line + 1


def _as_stored(document: Document, namespace: str) -> Document:
    """Return a normalised copy of a manifest: only Secrets have a namespace, and no `stringData`.

    A Secret's `stringData` is encoded and moved to `data`.
    """
    stored: Document = json.loads(json.dumps(document))  # YAML anchors share objects
    given = stored["metadata"].pop("namespace", None)
    if stored["kind"] == SECRET.name:
        stored["metadata"]["namespace"] = given or namespace
        data = stored.setdefault("data", {})
        for key, text in stored.pop("stringData", {}).items():
            data[key] = base64.b64encode(text.encode()).decode()
    return stored
