"""Build and read the labels that mark containers, networks and volumes as belonging to a lab.

Only the environment id in the labels proves ownership. A matching name does not.
"""

from collections.abc import Mapping

from forge.plan.values import Key, Owner

PREFIX = "dev.praxis.forge/"
MANAGED = PREFIX + "managed"
ENVIRONMENT = PREFIX + "environment"
ENVIRONMENT_ID = PREFIX + "environment-id"
RESOURCE = PREFIX + "resource"
SPEC_HASH = PREFIX + "spec-hash"
COMPOSE_VOLUME = PREFIX + "compose-volume"
DATA_IN = PREFIX + "data-in"
PART_OF = PREFIX + "part-of"
SIZE = PREFIX + "size"
DEVICE = PREFIX + "device"
RESTART_POLICY = PREFIX + "restart"
ONE_OFF = PREFIX + "one-off"
FILES = PREFIX + "files"
CACHED_IMAGES = PREFIX + "cached-images"

type Labels = Mapping[str, str]


def resource_labels(key: Key, owner: Owner, fingerprint: str) -> dict[str, str]:
    return {
        MANAGED: "true",
        ENVIRONMENT: owner.environment,
        ENVIRONMENT_ID: owner.environment_id,
        RESOURCE: str(key),
        SPEC_HASH: fingerprint,
    }


def owner_of(labels: Labels | None) -> Owner | None:
    if not labels or not labels.get(ENVIRONMENT_ID):
        return None
    return Owner(labels.get(ENVIRONMENT, ""), labels[ENVIRONMENT_ID])


def key_of(labels: Labels | None) -> Key | None:
    """Return the Forge resource key, such as `service/db`, from a Docker object's labels.

    The result is None if that label is missing or malformed.
    """
    try:
        return Key.parse((labels or {}).get(RESOURCE, ""))
    except ValueError:
        return None


def belongs_to(labels: Labels | None, key: Key, owner: Owner) -> bool:
    return (labels or {}).get(ENVIRONMENT_ID) == owner.environment_id and key_of(labels) == key


def compose_project(labels: Labels | None) -> str | None:
    """Return the Compose project that made a resource, or None.

    A resource that Forge owns gives None, because it may have inherited Compose's label from an image.
    """
    return labels.get("com.docker.compose.project") if labels and owner_of(labels) is None else None
