"""The files that remember which network rules Forge has set in each container.

`runtime/.links.json` has the `tc` traffic classes, and `runtime/.refusals.json` the rules of `fault refuse`.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

from pydantic import Field, TypeAdapter, ValidationError

from forge import atomic
from forge.errors import OperationFailed
from forge.host.links import nft, tc
from forge.plan.faults.records import HOST
from praxis_frozen import Frozen


class Applied(Frozen):
    """The traffic classes that were last set in one container.

    Attributes:
        run: The container's id and start time when the classes were set, or "" while they are being changed.
        shown: A hash of the rules that `tc` printed afterwards. It reveals drift on nodes.
    """

    run: str = ""
    shown: str = ""
    classes: Annotated[tuple[tc.TrafficClass, ...], Field(alias="lanes")] = ()  # its name in the file


class AppliedRefusal(Frozen):
    """The rules that one `refuse` fault has set in its target's container.

    Attributes:
        container: The container's name.
        run: Its id and start time when the rules were set, or "" while they are being changed.
        hits: The connections that were reset, plus those that the fault's earlier rules have refused.
    """

    container: str
    run: str = ""
    callers: nft.Callers = nft.Callers()
    hits: int = 0


class RulesFile[T]:
    """A JSON file with one entry for each name. A missing or damaged file has no entries."""

    def __init__(self, path: Path, entries: TypeAdapter[dict[str, T]]) -> None:
        self._path = path
        self._entries = entries

    def read(self) -> dict[str, T]:
        try:
            return self._entries.validate_json(self._path.read_bytes())
        except OSError, ValidationError:
            return {}

    def write(self, entries: Mapping[str, T]) -> None:
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            atomic.write(self._path, self._entries.dump_json(dict(entries), by_alias=True))
        except OSError as error:
            raise OperationFailed("FG0827", f"cannot write {self._path}", why=str(error)) from error


_CLASSES = TypeAdapter(dict[str, Applied])
_REFUSALS = TypeAdapter(dict[str, AppliedRefusal])


def classes_file(state_dir: Path) -> RulesFile[Applied]:
    """Return the file of traffic classes, by the container's name."""
    return RulesFile(state_dir / "runtime" / ".links.json", _CLASSES)


def refusals_file(state_dir: Path) -> RulesFile[AppliedRefusal]:
    """Return the file of refusals, by the fault's name."""
    return RulesFile(state_dir / "runtime" / ".refusals.json", _REFUSALS)


def has_host_fault(state_dir: Path, container_name: str) -> bool:
    """Whether a network fault lies between this machine and a container. Health checks must bypass it."""
    classes = classes_file(state_dir).read().get(container_name, Applied()).classes
    if any(tc_class.peer == str(HOST) for tc_class in classes):
        return True
    for refusal in refusals_file(state_dir).read().values():
        if refusal.container == container_name and any(
            map(refusal.callers.includes, refusal.callers.machine)
        ):
            return True
    return False
