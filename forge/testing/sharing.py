"""Share a lab among test processes, and clean up after one that is killed.

Each lab has a folder beside Forge's host-wide locks:

    users    every process holds a shared lock on it; the last to leave removes a lab that tests started
    alive    every process holds a shared lock on it, and its watchdog does not
    watched  every watchdog holds a shared lock on it until it exits
    started  exists if tests started the lab; it has content if their shared volumes go too
    turn     locked by the one test that runs
    before   the faults that were active when that test began; any other is the test's to restore
    log      the output of a cleanup after a kill

Each process has a watchdog, a shell that waits on a pipe. If the pipe closes without a line, the watchdog
runs `python -m forge.testing` to leave in its place. It shares the lock on `users` until then.
"""

import fcntl
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol, Self

from forge import atomic
from forge.api import Lab
from forge.api.faults import identities, restore_only
from forge.app import lab as labs
from forge.app.attach.checks import require_working
from forge.app.compose_volumes import require_recorded_names
from forge.app.retention import Retention
from forge.app.run_options import RunGuard
from forge.app.systems import system_of
from forge.errors import ForgeError, OperationFailed
from forge.plan.data_safety.deletion_policy import TEST, UP
from forge.state.tested import sharing_folder

type Say = Callable[[str], None]
_WATCHDOG = ("/bin/sh", "-c", 'read _ || exec "$@"', "sh", sys.executable, "-P", "-m", "forge.testing")


class Up(Protocol):
    def __call__(self, *, keep_data: bool = False) -> None: ...


class SharedLab:
    """One test process's handle on a lab that several processes may share.

    *users* is the descriptor that holds this process's lock on the `users` file.
    """

    def __init__(self, lab: Lab, folder: Path, users: int, say: Say) -> None:
        self._lab, self._folder, self._users, self._say = lab, folder, users, say
        self._watchdog: subprocess.Popen[bytes] | None = None
        self._alive: int | None = None
        self._has_turn = False
        self._is_ready = False
        self._faults_before_command: set[str] | None = None

    @classmethod
    def join(cls, lab: Lab, say: Say) -> Self:
        """Register this process as a user of the lab, and return its handle.

        This also starts a watchdog process, which cleans up if this one is killed. Raises OperationFailed
        FG0205 if the folder for the locks cannot be used.
        """
        folder = sharing_folder(lab.state_dir)
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            users = os.open(folder / "users", os.O_RDWR | os.O_CREAT, 0o600)
        except OSError as error:
            hint = "make it writable, or set XDG_STATE_HOME to a directory that is"
            raise OperationFailed("FG0205", f"cannot use {folder}", why=str(error), hint=hint) from error
        # No other test process uses the lab, so a `started` file can only be left from a run that was killed
        # together with its watchdog. The user may be working with that lab by now, so it must not be removed
        # after these tests.
        if _try_lock(users):
            (folder / "started").unlink(missing_ok=True)
        fcntl.flock(users, fcntl.LOCK_SH)
        shared = cls(lab, folder, users, say)
        shared._alive = os.open(folder / "alive", os.O_RDWR | os.O_CREAT, 0o600)
        fcntl.flock(shared._alive, fcntl.LOCK_SH)
        with (folder / "log").open("ab") as log, (folder / "watched").open("ab") as watched:
            fcntl.flock(watched, fcntl.LOCK_SH)
            shared._watchdog = subprocess.Popen(
                [*_WATCHDOG, lab.config, lab.state_dir, lab.name or "", folder, str(users)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                pass_fds=(users, watched.fileno()),
                start_new_session=True,
            )
        return shared

    @property
    def watchdog_pids(self) -> tuple[int, ...]:
        return (self._watchdog.pid,) if self._watchdog else ()

    @contextmanager
    def turn(self) -> Iterator[None]:
        """Lock the lab against other test processes for the block, and then end the faults injected in it.

        Faults that were active before the block stay. Calls may be nested.
        """
        if self._has_turn:
            before = self._faults()
            try:
                yield
            finally:
                self._restore(before)
            return
        with (self._folder / "turn").open("ab") as turn:
            fcntl.flock(turn, fcntl.LOCK_EX)
            self._end_last_turn()
            atomic.write(self._folder / "before", json.dumps(sorted(self._faults())).encode())
            self._has_turn = True
            try:
                yield
            finally:
                self._has_turn = False
                self._end_last_turn()

    def start(
        self, *, keep: bool, up: Up | None = None, with_volumes: bool = False, guard: RunGuard | None = None
    ) -> None:
        """Start the lab if it is down. If it is already up, update it, but only on the first call.

        Call it inside `turn`. An attachment is only checked, and a lab with active faults is used as it is.

        Args:
            keep: If True, leave the lab up after the tests, even if this call starts it.
            up: The function to call instead of `Lab.up`.
            with_volumes: If True and this call starts the lab, the lab's later removal deletes all new
                volumes, even those with `keep: true`.
            guard: The checks for `Lab.up`.
        """
        lab = self._lab
        up = up or partial(self._up, guard)
        if not system_of(self._located).traits.is_declared:
            # Forge does not restart the crashed containers of an attached project, so they are checked before
            # each test.
            require_working(self._located, self._say)
            if not self._is_ready and (faults := lab.fault.active()):
                self._say(f"using the attachment as it is, with {', '.join(map(str, faults))}")
        elif not lab.is_up:
            self._say(f"starting {lab.config}")
            if not keep:
                atomic.write(self._folder / "started", b"with volumes" if with_volumes else b"")
            up()
        elif self._is_ready:
            return
        elif faults := lab.fault.active():
            # `up` would end the faults that the user has injected, so the lab is not updated.
            require_recorded_names(self._located)
            self._say(f"using {lab.config} as it is, with {', '.join(map(str, faults))}")
        else:
            up(keep_data=True)
        self._is_ready = True

    def _up(self, guard: RunGuard | None, *, keep_data: bool = False) -> None:
        self._lab._bring_up(
            TEST if keep_data else UP, repeats_one_offs=not keep_data, is_test=True, guard=guard
        )

    def begin_command(self) -> None:
        """Record the active faults before a test command, so that `leave` restores any new ones.

        It does not lock the lab as `turn` does, because that would lock out the command's own pytest.
        """
        self._faults_before_command = self._faults()

    def leave(self) -> None:
        """Stop using the lab: end the faults that tests left, or remove the lab.

        The lab is removed if tests started it without `keep`, and no other process uses it. If Ctrl-C
        interrupts this cleanup, the watchdog process finishes it.
        """
        try:
            self._clean_up()
        except ForgeError:
            self._release()
            raise
        self._release()

    def _clean_up(self) -> None:
        fcntl.flock(self._users, fcntl.LOCK_UN)
        is_last = _try_lock(self._users)
        if is_last and (self._folder / "started").exists():
            self._remove_lab()
            for name in ("before", "started"):
                (self._folder / name).unlink(missing_ok=True)
            return
        with (self._folder / "turn").open("ab") as turn:
            # If another process holds the turn, it restored the last test's faults when it took the lock.
            if _try_lock(turn.fileno()):
                self._end_last_turn()
        if is_last and self._faults_before_command is not None:
            self._restore(self._faults_before_command)

    def _remove_lab(self) -> None:
        with_volumes = bool((self._folder / "started").read_bytes())
        if with_volumes:
            self._say(f"removing the lab of {self._lab.config}")
        self._lab._take_down(Retention(ends_tests=True, deletes_shared=with_volumes))

    @property
    def _located(self) -> labs.LocatedLab:
        return labs.find(labs.LabOptions(self._lab.config, self._lab.state_dir, name=self._lab.name))

    def _release(self) -> None:
        if self._watchdog is not None:
            self._watchdog.communicate(b"\n")
        if self._alive is not None:
            os.close(self._alive)
        os.close(self._users)

    def _faults(self) -> set[str]:
        return identities(self._lab.fault.active())

    def _end_last_turn(self) -> None:
        """Restore the faults injected by the last test that held the lab, and delete its record.

        The record stays if the restore fails, so the next turn tries again.
        """
        try:
            before = set(json.loads((self._folder / "before").read_bytes()))
        except FileNotFoundError:
            return
        self._restore(before)
        (self._folder / "before").unlink()

    def _restore(self, before: set[str]) -> None:
        restore_only(self._lab.fault, self._faults() - before)
        if ended := sorted(identity.rpartition(" ")[0] for identity in before - self._faults()):
            self._say(f"the test ended a fault that it had not injected: {', '.join(ended)}")


def _try_lock(descriptor: int) -> bool:
    with suppress(BlockingIOError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False
