"""Decide which deletions a command may make. forge/delete.py carries them out.

A command makes one policy. The policy refuses a whole plan before anything changes, and is asked again before
each single deletion, because some values exist only during a run.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from forge.errors import NotOurs, UsageError
from forge.plan.values import Change, Key, Plan

UP: Final = "up"
UP_SERVICES: Final = "up SERVICE"
SAVE: Final = "up --watch"
TEST: Final = "test"
DOWN: Final = "down"
CLUSTER_DELETE: Final = "cluster delete"
POWER_LOSS: Final = "fault power-loss"
SWEEP: Final = "a sweep's renewal"
"""The `DeletionPolicy.command` under which a fault sweep resets a lab between rounds.

It may delete data, because the sweep deletes only what it created; see forge/fault_run/reset.py.
"""
_EXIST_TO_DELETE: Final = frozenset({DOWN, CLUSTER_DELETE, POWER_LOSS, SWEEP})


@dataclass(frozen=True, slots=True)
class Deletion:
    """A resource, Kubernetes object or file that a command is about to delete or replace.

    Attributes:
        name: Its name as a plan shows it, such as `cluster/east` or `file out/key`.
        is_ours: True if this lab created it.
        holds_data: True if it contains data that the next `up` cannot create again.
        cluster: For a step or a Kubernetes object, the name of its cluster.
        is_requested: True if forge.yaml itself asks for the deletion, as a `delete` step does. The lab then
            need not own the target.
    """

    name: str
    is_ours: bool
    holds_data: bool
    cluster: str | None = None
    is_requested: bool = False


class NotAnnounced(UsageError):
    """Raised instead of deleting data that the plan of `up` did not warn about.

    The next plan includes the warning, so a second `up` can make the deletion.
    """

    def __init__(self, name: str) -> None:
        super().__init__(
            "FG0875",
            f"{name} was not deleted",
            why="it may hold data, and the plan could not know yet that it would go",
            hint="read `praxis-forge plan`, which names it now, and run `praxis-forge up` again",
        )
        self.name = name


@dataclass(frozen=True, slots=True)
class DeletionPolicy:
    """Decides which deletions a command may make.

    Attributes:
        command: The name of the command, as the user types it, such as `fault restore`.
        announced: The cluster and name of each resource, object or file whose loss the command's plan has
            warned about.
    """

    command: str = "this command"
    announced: frozenset[tuple[str | None, str]] = frozenset()

    @property
    def is_up(self) -> bool:
        return self.command in (UP, UP_SERVICES)

    @property
    def may_lose_data(self) -> bool:
        return self.is_up or self.command in _EXIST_TO_DELETE

    @property
    def discards_layers(self) -> bool:
        """Whether this command may discard a container's writable layer although it may delete no other data.

        That is true only of `up --watch`, which behaves like `docker compose watch`.
        """
        return self.command == SAVE

    def admit(self, plan: Plan) -> DeletionPolicy:
        """Check a whole plan, and return a policy that allows the data losses that the plan announces.

        Raises UsageError FG0874 if the plan deletes data and this command may not. A loss that depends on
        values computed during the run raises nothing here; `check` refuses it if it comes about.
        """
        losing = [action.change for action in plan.actions if action.change.data_loss]
        if self.discards_layers:
            losing = [change for change in losing if not change.layer_files]
        likely = [change for change in losing if not change.is_loss_conditional]
        if likely and not self.may_lose_data:
            raise self._rejection(map(_describe, likely), changed=False)
        announced: set[tuple[str | None, str]] = set()
        for change in losing:
            announced.update((change.key.cluster, name) for name in change.lost)
        return replace(self, announced=frozenset(announced))

    def accepts_loss_of(self, key: Key) -> bool:
        """Whether the command may delete this resource whatever data it holds."""
        is_announced = (key.cluster, str(key)) in self.announced
        return self.command in _EXIST_TO_DELETE or (self.may_lose_data and is_announced)

    def check(self, deletion: Deletion) -> None:
        """Check that one deletion is allowed, and raise an error if it is not.

        Raises NotOurs FG0876 if the lab does not own the target. If the target holds data, raises UsageError
        FG0874 if this command may not delete data, and FG0875 if the plan of `up` did not warn about the
        loss.

        A deletion that forge.yaml asks for needs neither ownership nor a warning. Commands whose purpose is
        to delete, such as `down`, need no warning either.
        """
        if not deletion.is_ours and not deletion.is_requested:
            raise NotOurs(
                "FG0876", f"{deletion.name} was not deleted", why="this lab did not make it", changed=False
            )
        if not deletion.holds_data or self.command in _EXIST_TO_DELETE:
            return
        if not self.may_lose_data:
            raise self._rejection([f"{deletion.name} would be deleted or replaced"], changed=None)
        is_announced = (deletion.cluster, deletion.name) in self.announced
        if not is_announced and not deletion.is_requested:
            raise NotAnnounced(deletion.name)

    def _rejection(self, reasons: Iterable[str], *, changed: bool | None) -> UsageError:
        return UsageError(
            "FG0874",
            f"`{self.command}` does not make changes that may delete data",
            why="\n".join(reasons),
            hint="undo the edit, or accept the loss with `praxis-forge up`",
            changed=changed,
        )


def _describe(change: Change) -> str:
    return f"{change.key}: {change.data_loss}"
