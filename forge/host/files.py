"""Read and write the files that forge.yaml names.

`.forge/...` means the state directory, wherever that is. Other paths are relative to forge.yaml and must
stay inside spec.root after symbolic links are resolved.
"""

import os
import posixpath
import stat
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath

from forge import atomic
from forge.errors import OperationFailed
from forge.host.digest_cache import DigestCache
from forge.plan.build_context.ignore import DockerIgnore
from forge.plan.clusters.kubeconfig_links import is_link_target
from forge.plan.interfaces.files import EXECUTABLE, FileTooLarge
from forge.plan.restarts.editor_files import is_editor_file
from forge.spec.files import resolve

MAX_BYTES = 64 * 1024 * 1024
"""Size limit for reading a file into memory; a large manifest is about 1 MB."""


class LabFiles:
    """Reads and writes the files that forge.yaml names, and keeps their paths inside spec.root.

    Args:
        folder: The directory of forge.yaml.
        boundary: The directory that paths must stay in (spec.root). The default is *folder*.
        on_read: Called with each path before it is read.
    """

    def __init__(
        self,
        folder: Path,
        state_dir: Path,
        boundary: Path | None = None,
        on_read: Callable[[Path], None] = lambda _: None,
        digests: DigestCache | None = None,
    ) -> None:
        self._digests = digests or DigestCache(state_dir)
        self._on_read = on_read
        self._folder = folder
        self._state_dir = state_dir
        self._boundary = boundary or folder

    def within(self, root: str) -> LabFiles:
        """Return a LabFiles for the same lab whose paths must stay inside *root*, the value of spec.root."""
        return LabFiles(self._folder, self._state_dir, self._folder / root, self._on_read, self._digests)

    def unwatched(self) -> LabFiles:
        return LabFiles(self._folder, self._state_dir, self._boundary, digests=self._digests)

    @property
    def config_dir(self) -> Path:
        return self._folder

    def path(self, path: str) -> Path:
        full_path, boundary = self._locate(path)
        self._on_read(self._require_inside(path, full_path, boundary, full_path))
        return full_path

    def _locate(self, path: str) -> tuple[Path, Path]:
        """Return the full path for a *path* from forge.yaml, and the directory that it must stay inside.

        Symbolic links are not resolved. A path that starts with `.forge` lies in the state directory.
        """
        parts = PurePosixPath(path).parts
        if parts[:1] == (".forge",):
            return self._state_dir.joinpath(*parts[1:]), self._state_dir
        return self._folder / path, self._boundary

    def _require_inside(self, path: str, full_path: Path, boundary: Path, checked: Path) -> Path:
        """Return *full_path* if *checked* resolves inside *boundary*. Raises OperationFailed FG0731."""
        try:
            inside = resolve(checked).is_relative_to(resolve(boundary))
            why = f"it leads out of {boundary}"
        except (OSError, ValueError, RuntimeError) as error:
            inside, why = False, str(error)
        if inside:
            return full_path
        raise OperationFailed(
            "FG0731",
            f"the path {path!r} is not allowed",
            why=why,
            hint="keep it inside that directory, or widen spec.root",
            changed=False,
        )

    def read(self, path: str) -> bytes:
        full_path = self.path(path)
        try:
            with full_path.open("rb") as file:
                data = file.read(MAX_BYTES + 1)
        except OSError as error:
            raise self._unreadable(path, error.strerror or str(error)) from None
        if len(data) > MAX_BYTES:
            raise FileTooLarge(
                "FG0732",
                f"cannot read {path!r}",
                why=f"it is larger than {MAX_BYTES // 2**20} MiB",
                hint="split it into smaller files",
                changed=False,
            )
        return data

    def digest(self, path: str) -> str:
        full_path = self.path(path)
        try:
            return self._digests.digest(full_path)
        except OSError as error:
            raise self._unreadable(path, error.strerror or str(error)) from None

    def save_digests(self) -> None:
        self._digests.save()

    def tree(self, path: str, ignored: DockerIgnore) -> Iterator[tuple[str, str]]:
        """Yield (relative name, digest) for each file below *path* that *ignored* does not exclude.

        A symbolic link yields its target instead of a digest, and an executable's digest gets a suffix. Only
        directories are checked against spec.root, because any file that is not a link lies inside its
        directory.

        Editors' temporary files are left out. So are sockets, pipes and files that this user may not read,
        and a build that needs one reports that. Reading is simply attempted, because `os.access` ignores
        capabilities and errs on network shares.
        """

        def walk(inner: str) -> Iterator[tuple[str, str]]:
            for entry in self._entries(posixpath.join(path, inner)):
                name = posixpath.join(inner, entry.name)
                try:
                    yield from visit(name, entry)
                except PermissionError:
                    continue
                except OSError as error:
                    raise self._unreadable(posixpath.join(path, name), error.strerror or str(error)) from None

        def visit(name: str, entry: os.DirEntry[str]) -> Iterator[tuple[str, str]]:
            if entry.is_dir(follow_symlinks=False):
                yield from () if ignored.excludes_tree(name) else walk(name)
            elif is_editor_file(entry.name) or ignored.excludes(name):
                return
            elif entry.is_symlink():
                # A link of spec.kubeconfigs comes and goes with a lab, and would outdate the image each time.
                if not is_link_target(target := Path(entry).readlink()):
                    yield name, f"link {target}"
            elif entry.is_file():
                file = Path(entry)
                self._on_read(file)
                digest = self._digests.digest(file)
                yield name, digest + EXECUTABLE if _is_executable(entry) else digest

        try:
            yield from walk("")
        except OSError as error:
            raise self._unreadable(path, error.strerror or str(error)) from None

    def _entries(self, path: str) -> list[os.DirEntry[str]]:
        try:
            with os.scandir(self.path(path)) as entries:
                return sorted(entries, key=lambda entry: entry.name)
        except FileNotFoundError, NotADirectoryError:
            return []

    def _unreadable(self, path: str, why: str) -> OperationFailed:
        return OperationFailed(
            "FG0732",
            f"cannot read {path!r}",
            why=why,
            hint="check the path in forge.yaml, and the step that should create the file",
            changed=False,
        )

    def exists(self, path: str) -> bool:
        try:
            return self.path(path).exists()
        except OSError, OperationFailed:
            return False

    def folder(self, path: str) -> tuple[str, ...] | None:
        full_path = self.path(path)
        try:
            return tuple(sorted(entry.name for entry in full_path.iterdir()))
        except FileNotFoundError, NotADirectoryError:
            return None
        except OSError as error:
            raise self._unreadable(path, error.strerror or str(error)) from None

    def write(self, path: str, data: bytes, mode: int = 0o644) -> None:
        self.make_parent(path)
        self._try_write(path, lambda: atomic.write(self._locate(path)[0], data, mode))

    def make_parent(self, path: str) -> None:
        full_path, boundary = self._locate(path)
        self._require_inside(path, full_path, boundary, full_path.parent)
        self._try_write(path, lambda: full_path.parent.mkdir(parents=True, exist_ok=True))

    def remove(self, path: str) -> None:
        """Delete a file if it exists.

        In the state directory, also remove the folders that this leaves empty.
        """
        full_path, boundary = self._locate(path)
        self._require_inside(path, full_path, boundary, full_path.parent)
        self._try_write(path, lambda: atomic.remove(full_path))
        for folder in full_path.parents:
            if boundary != self._state_dir or folder in (boundary, *boundary.parents, boundary / "runtime"):
                return
            try:
                folder.rmdir()
            except OSError:
                return

    def _try_write[T](self, path: str, call: Callable[[], T]) -> T:
        try:
            return call()
        except (OSError, ValueError) as error:
            raise OperationFailed(
                "FG0756",
                f"cannot write {path!r}",
                why=getattr(error, "strerror", None) or str(error),
                hint="check that its parent is a writable directory",
                changed=False,
            ) from None


def _is_executable(entry: os.DirEntry[str]) -> bool:
    try:
        return bool(entry.stat().st_mode & stat.S_IXUSR)
    except OSError:  # deleted since it was read, which the next run sees
        return False


def read_secret_file(path: str) -> bytes:
    """Return the content of a Compose secret, which may lie anywhere, or nothing if it is no file.

    Raises OperationFailed FG0732 if it cannot be read.
    """
    try:
        return Path(path).read_bytes() if Path(path).is_file() else b""
    except OSError as error:
        hint = "make it readable, so that Forge can mask it"
        raise OperationFailed(
            "FG0732", f"cannot read {path!r}", why=error.strerror or "", hint=hint
        ) from None
