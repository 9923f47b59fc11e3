"""Run a command in a scratch directory, and cache the files that it writes there."""

import hashlib
import io
import tempfile
import zipfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from forge import atomic
from forge.plan.interfaces.tools import CommandResult


class GeneratedFiles:
    def __init__(self, cache: Path) -> None:
        self._cache = cache
        self._seen: dict[str, Mapping[str, bytes]] = {}

    def get(
        self,
        run: Callable[[Sequence[str]], CommandResult],
        argv: Sequence[str],
        files: Mapping[str, bytes],
        pattern: str,
        *,
        keep: bool,
    ) -> tuple[CommandResult, Mapping[str, bytes]]:
        key = hashlib.sha256(repr((argv, sorted(files.items()), pattern)).encode()).hexdigest()
        stored = self._cache / f"{key}.zip"
        if found := self._seen.get(key) or (_read(stored) if keep else None):
            return CommandResult(0), found
        with tempfile.TemporaryDirectory(prefix="praxis-") as folder:
            for name, data in files.items():
                Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, name).write_bytes(data)
            if (result := run([*argv, folder])).exit_code:
                return result, {}
            made = {str(path.relative_to(folder)): path.read_bytes() for path in Path(folder).glob(pattern)}
        self._seen[key] = made
        if keep:
            _write(stored, made)
        return result, made


def _read(path: Path) -> dict[str, bytes] | None:
    with suppress(OSError, zipfile.BadZipFile), zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}
    return None


def _write(path: Path, files: Mapping[str, bytes]) -> None:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    with suppress(OSError):  # an unwritable cache only costs another run
        path.parent.mkdir(parents=True, exist_ok=True)
        atomic.write(path, buffer.getvalue())
