"""Remember `--name` and `--set` from `up` until `down`, so that later commands see the same lab.

Inputs may be confidential, so they are stored with the lab's secrets and not in state.json.
"""

from __future__ import annotations

from pathlib import Path

from pydantic import BaseModel, Field, ValidationError

from forge.errors import OperationFailed

OVERRIDES_FILE = "secrets/_overrides.json"
"""Relative to the state directory. A secret's name cannot start with an underscore."""


class Overrides(BaseModel, defer_build=True):
    """A lab's name and input values from the command line."""

    name: str | None = None
    inputs: dict[str, str] = Field(default_factory=dict, repr=False)


def read_overrides(state_dir: Path) -> Overrides:
    """Raises OperationFailed FG0201 if the file is damaged."""
    path = state_dir / OVERRIDES_FILE
    try:
        return Overrides.model_validate_json(path.read_bytes())
    except (FileNotFoundError, NotADirectoryError):
        return Overrides()
    except (OSError, ValidationError):
        hint = "delete it, then rerun `up` with your --name and --set flags"
        raise OperationFailed("FG0201", f"cannot read {path}", hint=hint, changed=False) from None
