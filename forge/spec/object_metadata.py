"""Schema of the labels and annotations of an object that Forge generates."""

import re
from collections.abc import Mapping
from operator import not_
from typing import Annotated

from pydantic import AfterValidator, Field

from forge.spec.fields import SpecModel, Text, field_error

_NAME = r"[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?"
_PREFIX = r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/"
_RESERVED = "dev.praxis.forge/"


def _key(value: str) -> str:
    if not re.fullmatch(f"({_PREFIX})?{_NAME}", value, re.ASCII):
        raise field_error("FG0104", "invalid label or annotation key", "for example app or example.org/tier")
    if value.startswith(_RESERVED):
        raise field_error("FG0104", f"keys under {_RESERVED} are Forge's own", "use another prefix")
    return value


def _value(value: str) -> str:
    if value and "{{" not in value and not re.fullmatch(_NAME, value, re.ASCII):
        help_ = "use up to 63 letters, digits, dots, _ and hyphens, or make it an annotation"
        raise field_error("FG0104", "invalid label value", help_)
    return value


_Key = Annotated[Text, AfterValidator(_key)]


class ObjectMetadata(SpecModel):
    """Labels and annotations for a Kubernetes object that Forge generates, in addition to Forge's own."""

    labels: Mapping[_Key, Annotated[Text, AfterValidator(_value)]] = Field(
        default_factory=dict, exclude_if=not_, description="Labels of the object."
    )
    annotations: Mapping[_Key, Text] = Field(
        default_factory=dict, exclude_if=not_, description="Annotations of the object."
    )

    def object_metadata(self) -> dict[str, dict[str, str]]:
        """Return the `labels` and `annotations` of the object's `metadata`, omitting an empty mapping."""
        fields = {"labels": self.labels, "annotations": self.annotations}
        return {name: dict(values) for name, values in fields.items() if values}
