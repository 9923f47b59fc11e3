"""Content negotiation for the Accept and Content-Type headers.

Responses are JSON or YAML; protobuf is only read. A client that prefers protobuf and also accepts JSON, as
kubectl does, gets JSON.
"""

from functools import lru_cache

from forge.embedded.api import status
from praxis_frozen import Frozen

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"
OFFERED = (JSON, YAML, PROTOBUF)

TRANSFORMS = ("Table", "PartialObjectMetadata", "PartialObjectMetadataList")


class ResponseFormat(Frozen):
    """The response format chosen from a request's Accept header.

    `media` is JSON or YAML. If the client asked for a Table or for metadata only instead of the object,
    `kind` and `version` name that meta.k8s.io type.
    """

    media: str = JSON
    kind: str = ""
    version: str = ""


class MediaRange(Frozen):
    """One media range of an Accept header."""

    media: str
    parameters: dict[str, str]


def parse_accept(accept: str) -> list[MediaRange]:
    """Parse an Accept header, highest quality first."""
    found: list[tuple[float, int, MediaRange]] = []
    for order, part in enumerate(accept.split(",")):
        media, *raw = (p.strip() for p in part.split(";"))
        parameters = dict(p.split("=", 1) for p in raw if "=" in p)
        found.append((-_quality(parameters.pop("q", "1")), order, MediaRange(media.lower(), parameters)))
    return [clause for _, _, clause in sorted(found, key=lambda f: f[:2])]


def _quality(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return 0.0


@lru_cache(maxsize=512)
def response_format(accept: str) -> ResponseFormat:
    """Choose the best supported response format. Raises 406 if there is none."""
    if not accept.strip():
        return ResponseFormat()
    for clause in parse_accept(accept):
        chosen = _choose(clause)
        if chosen is not None:
            return chosen
    raise status.not_acceptable(OFFERED)


def _choose(clause: MediaRange) -> ResponseFormat | None:
    media = {"*/*": JSON, "application/*": JSON, JSON: JSON, YAML: YAML, "application/yml": YAML}.get(
        clause.media
    )
    if media is None:
        return None
    kind = clause.parameters.get("as", "")
    if not kind:
        return ResponseFormat(media)
    version = clause.parameters.get("v", "")
    if kind in TRANSFORMS and clause.parameters.get("g") == "meta.k8s.io" and version in ("v1", "v1beta1"):
        return ResponseFormat(media, kind, version)
    return None


@lru_cache(maxsize=512)
def error_media(accept: str) -> str:
    """Choose the media type of an error response, falling back to JSON."""
    try:
        return response_format(accept).media
    except status.ApiError:
        return JSON


@lru_cache(maxsize=512)
def body_media(content_type: str) -> str:
    """Return the request body's media type, JSON by default. Raises 415."""
    media = content_type.split(";", maxsplit=1)[0].strip().lower()
    if media in ("", "*/*"):
        return JSON
    if media not in OFFERED:
        raise status.unsupported_media_type(OFFERED)
    return media
