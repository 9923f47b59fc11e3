"""Base class of configuration models: immutable, with no unknown keys and no type coercion."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from pydantic import BaseModel, ConfigDict, ValidationInfo, model_validator

M = TypeVar("M", bound=BaseModel)


class StrictModel(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)


def rule(check: Callable[[M], None]) -> Any:
    """Declare a cross-field validator; *check* raises ValueError.

    The lenient pass skips it: the violation is already reported, and keeping the object exposes its other
    problems.
    """

    def validate(self: M, info: ValidationInfo) -> M:
        if not getattr(info.context, "lenient", False):
            check(self)
        return self

    return model_validator(mode="after")(validate)
