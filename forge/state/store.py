"""Read and atomically replace the state file.

A write keeps the previous version as state.json.1, and a crash leaves either the old or the new state.
Files are 0600 in a git-ignored 0700 directory.

Rewriting every record for every action would take quadratic time, so a running command appends changed
records to state.log and rewrites the file only now and then.
"""

import json
import os
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from forge import atomic
from forge.errors import ForgeError, OperationFailed
from forge.plan.values import Key, Owner
from forge.state.model import State, from_json, record_json, to_json

FILE = "state.json"
BACKUP = "state.json.1"
LOG = "state.log"
KEY = "fingerprint.key"
CAPTURES = "secrets/_captures.json"
"""The file that holds the secret values that steps have captured. The state file has only their names."""
_IGNORE_ALL = "*\n"
_RECORDS_PER_LOG_ENTRY = 8
"""The state file is rewritten once state.log has one entry for every this many resources.

This keeps the average cost of a write constant.
"""


class StateStore:
    """Access to the state file in *directory*, which is created on the first write.

    Writers must hold the lab's lock; readers need none. *recover* supplies a state when the file is missing.
    *accept* gets each state that is read, and may adjust or refuse it.
    """

    def __init__(
        self,
        directory: Path,
        recover: Callable[[Path], State | None] = lambda _: None,
        accept: Callable[[State], State] = lambda state: state,
    ) -> None:
        self._accept = accept
        self.directory = directory
        self._recover = recover
        self.path = directory / FILE
        self.backup = directory / BACKUP
        self.log = directory / LOG
        self.key_path = directory / KEY
        self._saved: State | None = None
        self._log_entries = 0
        self._captures: object = None

    def read(self) -> State | None:
        """Read the lab's state, including the changes in state.log.

        If the state file is missing, the result is that of the *recover* callback, which is None for a lab
        that is down. Raises OperationFailed FG0201 for a damaged file, or FG0202 for an unsupported version.
        """
        log = b""
        try:
            # Readers take no lock, so a command may rewrite the state file between the two reads. If the log
            # is read first, its entries are then merely obsolete, and none is missed.
            with suppress(FileNotFoundError):
                log = self.log.read_bytes()
            text = self.path.read_text(encoding="utf-8")
        except FileNotFoundError, NotADirectoryError:
            known = self._recover(self.directory)
            return known and replace(known, kept=self.kept(), key=self._key())
        except (OSError, UnicodeDecodeError) as error:
            raise self._damaged(str(error)) from error
        try:
            document = _replay(json.loads(text), log)
            with suppress(AttributeError):  # not our format; decoding says so
                self._add_captures(document)
            state = from_json(document, str(self.path)).with_key(self._key())
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            raise self._damaged(_describe_damage(text, error)) from error
        return self._accept(state)

    def _add_captures(self, document: Any) -> None:
        """Add the secret values that steps have captured, from their separate file, to the parsed state.

        A step whose values are missing there is marked as pending, so that it runs again.
        """
        for key, record in document.get("resources", {}).items():
            if names := record.get("secretCaptures"):
                try:
                    saved = json.loads((self.directory / CAPTURES).read_bytes())[key]
                    record["captures"] = {name: saved[name] for name in names}
                except OSError, ValueError, KeyError, TypeError:
                    record["pending"] = True

    def _save_captures(self, state: State) -> None:
        values = {str(key): dict(r.captures) for key, r in state.resources.items() if r.secret_captures}
        path = self.directory / CAPTURES
        if values and values != self._captures:
            self.prepare()
            path.parent.mkdir(mode=0o700, exist_ok=True)
            atomic.write(path, json.dumps(values).encode())
            self._captures = values

    def _key(self) -> bytes:
        """Return the saved fingerprint key, or a new one that the next write saves."""
        try:
            return self.key_path.read_bytes() or os.urandom(32)
        except FileNotFoundError, NotADirectoryError:
            return os.urandom(32)
        except OSError as error:
            what, hint = f"cannot read {self.key_path}", "fix its permissions"
            raise OperationFailed("FG0201", what, why=str(error), hint=hint, changed=False) from error

    def read_or_new(self, environment: str) -> State:
        """Return the saved state, or a new unsaved one with a new id.

        A saved state without resources is renamed to *environment*.
        """
        state = self.read() or State(Owner(environment, os.urandom(8).hex()), key=self._key())
        if state.generation and not state.resources:
            return replace(state, owner=replace(state.owner, environment=environment))
        return state

    def kept(self) -> tuple[str, ...]:
        """Return the names of the entries in the state directory's `runtime` folder.

        Before the first `up`, these are the user's own files, which `down` must later keep.
        """
        folder = self.directory / "runtime"
        return tuple(sorted(path.name for path in folder.iterdir())) if folder.is_dir() else ()

    def write(self, state: State, only: Key | None = None) -> State:
        """Save the state and return it with the next generation number.

        If *only* is given, the caller promises that just that resource's record has changed since the last
        write, and the change may then be appended to state.log. Raises OperationFailed FG0203 and leaves the
        saved state unchanged if the write fails.
        """
        written = replace(state, generation=state.generation + 1)
        # A failed write may leave a partial line in the log, after which no entry would be replayed. So
        # `_saved` is set again only on success, and the write after a failure rewrites the whole file.
        saved, self._saved = self._saved, None
        try:
            if only is None or (only in state.resources and state.resources[only].secret):
                self._save_captures(state)
            if only and saved and saved.generation == state.generation and self._log_has_room(state):
                self._append(written, only)
            else:
                # The backup is the previous state file, which lacks the entries in the log. Writing the last
                # saved state first makes the backup complete.
                if saved and self._log_entries and only is None:
                    self._rewrite(saved)
                self._rewrite(written)
        except OSError as error:
            raise OperationFailed(
                "FG0203",
                f"cannot save the state file {self.path}",
                why=error.strerror or str(error),
                hint="free up disk space or fix the permissions, then rerun the command to resume",
            ) from error
        self._saved = written
        return written

    def _log_has_room(self, state: State) -> bool:
        running = state.last_operation is not None and state.last_operation.outcome == "running"
        return running and self._log_entries < len(state.resources) // _RECORDS_PER_LOG_ENTRY

    def _append(self, state: State, key: Key) -> None:
        record = state.resources.get(key)
        entry = [state.owner.environment_id, state.generation, str(key), record and record_json(record)]
        with os.fdopen(os.open(self.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "wb") as log:
            log.write(json.dumps(entry).encode() + b"\n")
            log.flush()
            os.fsync(log.fileno())
        if not self._log_entries:
            atomic.sync_folder(self.directory)
        self._log_entries += 1

    def _rewrite(self, state: State) -> None:
        data = json.dumps(to_json(state), indent=1, ensure_ascii=False).encode() + b"\n"
        self.prepare()
        if state.key and not (self.key_path.exists() and self.key_path.stat().st_size):
            atomic.write(self.key_path, state.key)
        self._replace_keeping_previous(data)
        self.log.unlink(missing_ok=True)
        self._log_entries = 0

    def prepare(self) -> None:
        """Create the private, git-ignored state directory. Raises OSError."""
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        ignore = self.directory / ".gitignore"
        if not ignore.exists():
            ignore.write_text(_IGNORE_ALL, encoding="ascii")

    def remove_gitignore(self) -> None:
        """Remove the generated .gitignore, unless the user edited it."""
        ignore = self.directory / ".gitignore"
        with suppress(OSError):
            if ignore.read_bytes() == _IGNORE_ALL.encode():
                ignore.unlink()

    def _replace_keeping_previous(self, data: bytes) -> None:
        previous = self.directory / f".{BACKUP}.tmp"
        previous.unlink(missing_ok=True)
        try:
            with suppress(FileNotFoundError):
                os.link(self.path, previous)
            atomic.write(self.path, data)
            with suppress(FileNotFoundError):
                previous.replace(self.backup)
        finally:
            previous.unlink(missing_ok=True)

    def _can_restore(self) -> bool:
        try:
            from_json(json.loads(self.backup.read_text(encoding="utf-8")), str(self.backup))
        except OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError, ForgeError:
            return False
        return True

    def _damaged(self, why: str) -> ForgeError:
        restore = shlex.join(("mv", str(self.backup), str(self.path)))
        away = shlex.join(("mv", str(self.path), f"{self.path}.damaged"))
        hint = (
            f"restore the previous version with: {restore}"
            if self._can_restore()
            else f"move it away and rerun the command, which finds resources by their labels: {away}"
        )
        return OperationFailed(
            "FG0201", f"the state file {self.path} is damaged", why=why, hint=hint, changed=False
        )


def _replay(document: Any, log: bytes) -> Any:
    """Apply the record changes in state.log to the parsed state file, and return the result.

    It stops at an entry that a crash has cut short, or whose lab id or generation does not follow on.
    """
    for line in log.split(b"\n")[:-1]:
        try:
            environment_id, generation, key, record = json.loads(line)
        except ValueError, TypeError:
            break
        if (environment_id, generation) != (document["environmentId"], document["generation"] + 1):
            break
        document["generation"] = generation
        if record is None:
            document["resources"].pop(key, None)
        else:
            document["resources"][key] = record
    return document


def _describe_damage(text: str, error: Exception) -> str:
    match error:
        case json.JSONDecodeError():
            return f"it is not valid JSON: {error}" if text.strip() else "it is empty"
        case KeyError():
            return f"it lacks {error}"
        case RecursionError():
            return "it is nested too deeply"
        case _:
            return str(error)
