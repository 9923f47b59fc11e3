"""Decide which deletions a command may make. forge/delete.py carries them out.

A command makes one policy. The policy refuses a whole plan before anything changes, and is asked again before
each single deletion, because some values exist only during a run.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from forge.errors import NotOurs, UsageError
from forge.plan.values import Change, Key, Plan
from praxis_frozen import Frozen

FLAG: Final = "--delete-data"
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


class Deletion(Frozen):
    """A resource, Kubernetes object or file that a command is about to delete or replace.

    Attributes:
        name: Its name as a plan shows it, such as `cluster/east` or `file out/key`.
        is_ours: True if this lab created it.
        holds_data: True if it contains data that the next `up` cannot create again.
        cluster: For a step or a Kubernetes object, the name of its cluster.
        is_requested: True if a `delete` step asks for the deletion. The lab then need not own the target.
        is_routine: True if a plain `up` accepts the loss, as that of a container's writable layer.
    """

    name: str
    is_ours: bool
    holds_data: bool
    cluster: str | None = None
    is_requested: bool = False
    is_routine: bool = False


class DeletionRefused(UsageError):
    """Raised during a run, instead of deleting data that the user has not agreed to lose.

    The next plan names that data, so that `up --delete-data` can then delete it.
    """

    def __init__(self, names: Collection[str], what: str, why: str, hint: str, code: str = "FG0874") -> None:
        super().__init__(code, what, why=why, hint=hint)
        self.names = names


class DeletionPolicy(Frozen):
    """Decides which deletions a command may make.

    Attributes:
        command: The name of the command, as the user types it, such as `fault restore`.
        accepted: The cluster and name of each resource, object or file that the command's plan lists as lost,
            and that the command may delete.
        deletes_data: True for `up --delete-data`.
        replaced: The keys that `--replace` names, which is consent to the loss of their data.
        up_command: The `up` that goes on after a refusal, once it has the flag that the hint adds.
    """

    command: str = "this command"
    accepted: frozenset[tuple[str | None, str]] = frozenset()
    deletes_data: bool = False
    replaced: Collection[str] = ()
    up_command: str = "praxis-forge up"

    @property
    def is_up(self) -> bool:
        return self.command in (UP, UP_SERVICES)

    @property
    def is_teardown(self) -> bool:
        return self.command in (DOWN, CLUSTER_DELETE)

    @property
    def discards_layers(self) -> bool:
        """Whether this command may discard a container's writable layer unasked, as Compose does."""
        return self.is_up or self.command == SAVE

    def admit(self, plan: Plan) -> DeletionPolicy:
        """Check a whole plan, and return a policy that allows those of its losses that the user has accepted.

        Raises UsageError FG0874 if the plan deletes other data. A loss that depends on values computed during
        the run raises nothing here; `check` refuses it if it comes about.
        """
        if refused := self.refused_changes(plan):
            needs_flag = any(change.needs_consent for change in refused)
            why = "\n".join(f"{change.key}: {change.data_loss}" for change in refused)
            raise UsageError("FG0874", self._what, why=why, hint=self._hint(needs_flag), changed=False)
        accepted: set[tuple[str | None, str]] = set()
        for change in (action.change for action in plan.actions if self.is_up):
            for loss in change.losses:
                if loss.is_routine or self.has_consent(change.key):
                    accepted.add((change.key.cluster, loss.name))
        return replace(self, accepted=frozenset(accepted))

    def refused_changes(self, plan: Plan) -> list[Change]:
        """Return the changes of a plan that delete data which this command may not delete."""
        return [action.change for action in plan.actions if self._refuses(action.change)]

    def _refuses(self, change: Change) -> bool:
        if not change.has_certain_loss or self.command in _EXIST_TO_DELETE:
            return False
        if self.is_up:
            return change.needs_consent and not self.has_consent(change.key)
        return not (self.discards_layers and change.layer_files)

    def has_consent(self, key: Key) -> bool:
        """Whether the user has agreed to lose this resource's data, with `--delete-data` or `--replace`."""
        is_in_replaced_cluster = key.cluster is not None and str(Key("cluster", key.cluster)) in self.replaced
        return self.deletes_data or str(key) in self.replaced or is_in_replaced_cluster

    def accepts(self, cluster: str, names: Collection[str]) -> bool:
        """Whether the plan has listed all of these losses in a cluster, and the user has accepted them."""
        return all((cluster, name) in self.accepted for name in names)

    def accepts_loss_of(self, key: Key) -> bool:
        """Whether the command may delete this resource whatever data it holds."""
        is_accepted = (key.cluster, str(key)) in self.accepted or str(key) in self.replaced
        return self.command in _EXIST_TO_DELETE or is_accepted

    def check(self, deletion: Deletion) -> None:
        """Check that one deletion is allowed, and raise an error if it is not.

        Raises NotOurs FG0876 if the lab does not own the target, and DeletionRefused FG0874 if it holds data
        whose loss the user has not accepted. Even `--delete-data` accepts only what the plan lists.

        A `delete` step needs neither ownership nor consent. Commands whose purpose is to delete, such as
        `down`, need no consent either.
        """
        if not deletion.is_ours and not deletion.is_requested:
            raise NotOurs(
                "FG0876", f"{deletion.name} was not deleted", why="this lab did not make it", changed=False
            )
        if not deletion.holds_data or self.command in _EXIST_TO_DELETE:
            return
        is_accepted = (deletion.cluster, deletion.name) in self.accepted or deletion.name in self.replaced
        if self.is_up and (is_accepted or deletion.is_requested):
            return
        what = "`up` has found more data than its plan listed" if self.deletes_data else self._what
        why = f"{deletion.name} would be deleted or replaced"
        raise DeletionRefused([deletion.name], what, why, self._hint(needs_flag=not deletion.is_routine))

    @property
    def _what(self) -> str:
        if self.is_up:
            return f"`up` does not delete data without {FLAG}"
        return f"`{self.command}` does not make changes that may delete data"

    def _hint(self, needs_flag: bool) -> str:
        command = f"{self.up_command} {FLAG}" if needs_flag else self.up_command
        return f"if an edit has caused this, undo it; or accept the loss with `{command}`"
