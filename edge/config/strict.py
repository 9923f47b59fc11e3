"""Base class of configuration models: immutable, with no unknown keys and no type coercion."""

from collections.abc import Callable
from typing import Any

from pydantic import BaseModel, ConfigDict, ValidationInfo, model_validator


class StrictModel(BaseModel):
    # A configuration uses few of the models, so each builds its validator on first use.
    model_config = ConfigDict(extra="forbid", frozen=True, strict=True, defer_build=True)


def rule[M: BaseModel](check: Callable[[M], None]) -> Any:
    """Decorate a model's method as a cross-field validator, which raises ValueError to reject it.

    The validator is skipped when an invalid configuration is validated again in lenient mode. Its error has
    been reported by then, and keeping the object lets the later checks find its other problems.
    """

    def validate(self: M, info: ValidationInfo) -> M:
        if not getattr(info.context, "lenient", False):
            check(self)
        return self

    return model_validator(mode="after")(validate)
