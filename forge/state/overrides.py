"""Save `--name`, `--set` and Compose's flags until `down`, so that later commands see the same lab.

The values of `--set` may be confidential, so all of these are stored with the lab's secrets and not in
state.json.
"""

from contextlib import suppress
from pathlib import Path

from pydantic import BaseModel, Field, ValidationError

from forge import atomic
from forge.errors import OperationFailed
from forge.spec.compose.choice import NO_FLAGS
from forge.spec.compose.project import ComposeRequest

OVERRIDES_FILE = "secrets/_overrides.json"
"""The path of the overrides file, relative to the state directory.

It cannot clash with a secret, whose name cannot start with an underscore.
"""


BEFORE_TESTS_FILE = "secrets/_overrides.before-tests.json"


class DerivedName(BaseModel, defer_build=True):
    """The name that a lab got from its Compose project or folder. It stays while the lab or its data does.

    Attributes:
        project, folder: The names of the project and the lab's folder then. The project's is empty if flags
            had chosen it, or if the lab has several.
    """

    name: str
    project: str
    folder: str


class Overrides(BaseModel, defer_build=True):
    """A lab's command-line flags and Compose names, saved so that later commands see the same lab.

    Attributes:
        name: The value of `--name`, or None.
        inputs: The values of `--set`, by input name.
        compose: The values of `--compose-file`, `--profile` and `--env-file`.
        on_demand: The services of inactive Compose profiles that a command has started.
        project: The Compose project name under which the lab was started.
        is_project_chosen: True if `project` came from a command with Compose flags. A command without them
            means the default project.
        volume_names: For each volume of the lab, the names under which Docker Compose would store its data.
        derived: None unless forge.yaml leaves the lab's name to its Compose project or its folder.
        retagged: The built images that have a tag of this lab's own, because another lab uses theirs.
    """

    name: str | None = None
    inputs: dict[str, str] = Field(default_factory=dict, repr=False)
    compose: ComposeRequest = NO_FLAGS
    on_demand: tuple[str, ...] = ()
    project: str = ""
    is_project_chosen: bool = False
    volume_names: dict[str, set[str]] = Field(default_factory=dict)
    derived: DerivedName | None = None
    retagged: tuple[str, ...] = ()


def read_overrides(state_dir: Path) -> Overrides:
    """Return the `--name`, `--set` and Compose flags that earlier commands saved for a lab.

    The result is empty if none were saved. Raises OperationFailed FG0201 if the file is damaged or
    unreadable.
    """
    path = state_dir / OVERRIDES_FILE
    try:
        return Overrides.model_validate_json(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return Overrides()
    except OSError, ValidationError:
        hint = "delete it, then rerun `up` with your --name and --set flags"
        raise OperationFailed("FG0201", f"cannot read {path}", hint=hint, changed=False) from None


def save_before_tests(state_dir: Path) -> None:
    """Save the `--set` values that go with kept data, before a lab of tests adds its own."""
    copy = state_dir / BEFORE_TESTS_FILE
    if copy.exists():
        return
    with suppress(OSError):  # the next write of the state reports a full disk
        copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(copy, read_overrides(state_dir).model_dump_json(exclude_defaults=True).encode())


def restore_after_tests(state_dir: Path) -> bool:
    """Put back the `--set` values that `save_before_tests` has saved.

    Returns True if the tests had found values or a name, which must then stay for the kept data.
    """
    copy = state_dir / BEFORE_TESTS_FILE
    before = Overrides()
    # `down` must work with a damaged file and on a full disk.
    with suppress(OperationFailed, OSError, ValidationError):
        before = Overrides.model_validate_json(copy.read_bytes())
        restored = read_overrides(state_dir).model_copy(update={"inputs": before.inputs})
        atomic.write(state_dir / OVERRIDES_FILE, restored.model_dump_json(exclude_defaults=True).encode())
        copy.unlink()
    return bool(before.inputs or before.derived)


def forget_compose_flags(state_dir: Path) -> bool:
    """Remove everything but the name and the `--set` inputs from a lab's saved command-line overrides.

    Returns False if nothing is left, so that the caller can delete the file.
    """
    try:
        saved = read_overrides(state_dir)
        rest = Overrides(name=saved.name, inputs=saved.inputs, derived=saved.derived)
        if rest == Overrides():
            return False
        if rest != saved:
            atomic.write(state_dir / OVERRIDES_FILE, rest.model_dump_json(exclude_defaults=True).encode())
    # `down` must work with a damaged file and on a full disk.
    except OperationFailed, OSError:
        pass
    return True
