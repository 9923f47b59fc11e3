"""References to Kubernetes objects and Helm releases."""

from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from praxis_frozen import Frozen

FIELD_MANAGER = "praxis-forge"
"""The field manager name under which Forge applies its own manifests to a Kubernetes API."""

_SELF_DELETING = "ttl:watched"
"""The value of `ObjectRef.fields` for a Job that deletes itself, which is exempt from drift detection."""
_SELF_DELETING_UNWATCHED = "ttl"
"""The value of `ObjectRef.fields` in a stored record of a Job that deletes itself, whose end is unknown."""

type Object = dict[str, Any]
"""A Kubernetes object as decoded JSON."""


def has_ttl(job: Object) -> bool:
    return (job.get("spec") or {}).get("ttlSecondsAfterFinished") is not None


class ObjectRef(Frozen):
    """A reference to a Kubernetes object as of Forge's last write.

    Attributes:
        namespace: Empty if the object is cluster-scoped.
        generation: The object's `metadata.generation`, or 0 if its kind has none.
        fields: Hash of the field set that Forge manages, empty if the server does not report it. Another
            writer that changes a managed field takes it over and so changes the hash; writes to other fields
            do not.
        defaulted: True if the object's step named no namespace, so the default one was used.
        ignored: JSON Pointers of the fields that anyone may change without causing drift.
        placeholders: JSON Pointers of the fields that only a controller may change without causing drift.
        field_sets: The `fieldsV1` entries of the field manager that applied the object. Only a ref that was
            just observed has them; the state file omits them.
    """

    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str = ""
    generation: int = 0
    fields: str = ""
    defaulted: bool = field(default=False, compare=False)
    ignored: tuple[str, ...] = ()
    placeholders: tuple[str, ...] = ()
    field_sets: tuple[Object, ...] = field(default=(), compare=False, repr=False)

    @classmethod
    def of(cls, obj: Object, default_namespace: str = "") -> ObjectRef:
        """Build a reference from an object's API version, kind, namespace and name, without its UID."""
        meta = obj["metadata"]
        return cls(obj["apiVersion"], obj["kind"], meta.get("namespace") or default_namespace, meta["name"])

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"

    @property
    def address(self) -> tuple[str, str, str, str]:
        """The API version, kind, namespace and name, which `Kube.get` and `Kube.patch` take first."""
        return self.api_version, self.kind, self.namespace, self.name

    @property
    def is_self_deleting(self) -> bool:
        return self.fields in (_SELF_DELETING, _SELF_DELETING_UNWATCHED)

    @property
    def predates_job_history(self) -> bool:
        return self.fields == _SELF_DELETING_UNWATCHED

    @property
    def is_job(self) -> bool:
        return (self.api_version, self.kind) == ("batch/v1", "Job")

    def with_ttl_of(self, obj: Object) -> ObjectRef:
        """Mark the ref as self-deleting if the object is a Job with `ttlSecondsAfterFinished`."""
        return replace(self, fields=_SELF_DELETING) if self.is_job and has_ttl(obj) else self

    @property
    def identity(self) -> tuple[str, str, str, str]:
        """Group, kind, namespace and name, which identify the object across API versions."""
        return self.api_version.rpartition("/")[0], self.kind, self.namespace, self.name

    def is_unchanged(self, now: ObjectRef) -> bool:
        """Whether the live object *now* is the one that Forge wrote, with Forge's fields unmodified."""
        same = now.fields == self.fields if self.fields else now.generation == self.generation
        return now.uid == self.uid and same


class CommandEdit(Frozen):
    """A change that an `exec` step's command made to an object that another step had applied.

    Attributes:
        applied_by: The key of the step that had applied the object.
        ref: The object as the command left it. It has no UID if the command deleted it.
        paths: The fields whose ownership commands have taken over from that step, as in `managedFields`.
        digest: A keyed hash of the values of those fields.
    """

    applied_by: str
    ref: ObjectRef
    paths: tuple[tuple[str, ...], ...] = ()
    digest: str = ""


@dataclass(frozen=True, slots=True, order=True)
class HelmRelease:
    """A Helm release.

    Attributes:
        defaulted: True if the release's step named no namespace. Records of 0.1.0 have an empty one.
    """

    namespace: str
    name: str
    defaulted: bool = field(default=False, compare=False)


class Chart(NamedTuple):
    """A rendered chart: the objects of its release, and those in `crds/`, which belong to no release."""

    objects: list[Object]
    crds: list[Object]


UNDO = "undo"
PATCH = "patch"
FILE = "file"
FOUND_FILE = "found-file"
"""The `StepOutput.kind` of a file that a step writes, but that existed before the step first ran.

Forge never deletes such a file.
"""


class StepOutput(NamedTuple):
    """Something other than a Kubernetes object that a step leaves behind.

    It is a `file` or a DNS `zone` that the step wrote, or the file that holds its `undo` command or what its
    `patch` has overwritten.
    """

    kind: str
    name: str

    @property
    def is_undo(self) -> bool:
        return self.kind == UNDO
