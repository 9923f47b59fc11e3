"""Read and write the folder that holds a grid's files.

Git ignores each `secrets` folder, and the other files are meant to be committed.

grid.yaml                    chart values of all sites
_ca/ca-N.crt                 the grid's CAs, numbered from 1
_ca/issued/SITE.pem          the request that owns each site name
_ca/issued/SITE.grant        the region, zone and labels that its invitations grant
_ca/shared-keys.id           identifies the gossip and affinity keys of the latest invitation
_ca/retired-keys.ids         identifies the earlier ones
_ca/secrets/                 the CAs' keys, the gossip and affinity keys, and the earlier affinity keys
SITE/request.pem             the site's public key
SITE/invitation-N.json       the answer of CA N
SITE/values.yaml             the site's chart values
SITE/secrets/                its keys, and Secrets for `kubectl apply -f`

A site without Kubernetes has the files of `grid.admin.host_documents` in place of values.yaml.
"""

from collections.abc import Callable
from pathlib import Path

import yaml
from cryptography.exceptions import UnsupportedAlgorithm

from grid import atomic
from grid.admin import git
from grid.contract.text import text_of
from praxis_frozen import Frozen

_MAX_BYTES = 1 << 20
_MALFORMED = (ValueError, TypeError, LookupError, RecursionError, UnsupportedAlgorithm, yaml.YAMLError)


class AdminError(Exception):
    """The error that ends a grid-admin command.

    Its message says why and what to do, and never quotes a file's content.
    """


class GridFolder(Frozen):
    """A grid's folder, whose files are read and written by relative name.

    `report` receives progress lines, such as one for each write, and `warn` receives warnings.
    """

    root: Path
    report: Callable[[str], None]
    warn: Callable[[str], None]

    def has(self, name: str) -> bool:
        path = self.root / name
        return path.is_symlink() or path.exists()

    def latest(self, pattern: str) -> int:
        """Return the highest N for which a file matches *pattern*, such as `ca-{}.crt`, or 0 if none does."""
        found = (path.stem.rpartition("-")[2] for path in self.root.glob(pattern.format("*")))
        return max((int(number) for number in found if number.isdecimal()), default=0)

    def read[T](self, name: str, parse: Callable[[bytes], T], remedy: str, *, is_text: bool = True) -> T:
        """Read the file *name* and return the result of *parse* on its content.

        Raises AdminError if the file is unreadable, over 1 MiB or malformed. *remedy* is the advice in that
        error.
        """
        path = self.root / name
        try:
            with path.open("rb") as file:
                data = file.read(_MAX_BYTES + 1)
        except OSError as error:
            raise AdminError(f"cannot read {path}: {error.strerror}; {remedy}") from None
        if len(data) > _MAX_BYTES:
            raise AdminError(f"{path} is larger than 1 MiB; {remedy}")
        try:
            return parse(_plain_utf8(data) if is_text else data)
        except yaml.MarkedYAMLError as error:
            is_scanning = isinstance(error, yaml.scanner.ScannerError)
            mark = (is_scanning and error.context_mark) or error.problem_mark
            where = f"{path}:{mark.line + 1}" if mark else path
            raise AdminError(f"{where} is not valid YAML; check its indentation and quotes") from None
        except _MALFORMED:
            raise AdminError(f"{path} is not valid; {remedy}") from None

    def create(self, name: str, data: bytes) -> None:
        """Write a file unless it exists."""
        if self.has(name):
            self.report(f"kept {self.root / name}")
        else:
            self.write(name, data)

    def create_editable(self, name: str, data: bytes) -> None:
        """Write a file that the administrator may later edit, unless it exists.

        An existing file is never changed. If its content differs from *data*, a message says so.
        """
        self.create(name, data)
        if self.read(name, bytes, "delete it") != data:
            self.report(
                f"{self.root / name} differs from these options, and was kept. That is expected if you have "
                "edited it; otherwise edit it, or move it away and run this again"
            )

    def write(self, name: str, data: bytes) -> None:
        path = self.root / name
        is_secret = Path(name).parent.name == "secrets" and name.count("/") == 2
        if is_secret and not self.check_secret(name):
            self.warn(f"cannot ask git whether it would commit {path}; make sure that it does not")
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            atomic.write(path, data, 0o600 if is_secret else 0o644)
        except OSError as error:
            raise AdminError(f"cannot write {path}: {error.strerror}") from None
        self.report(f"wrote {path}")

    def check_secret(self, name: str) -> bool:
        """Create the folder for a secret file, and raise AdminError if git would commit the file.

        Returns False if git could not be asked, and True otherwise.
        """
        path = self.root / name
        ignore = path.with_name(".gitignore")
        try:
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
            if not ignore.exists():
                atomic.write(ignore, b"*\n", 0o600)
        except OSError as error:
            raise AdminError(f"cannot write {path}: {error.strerror}") from None
        is_committed = git.would_commit(path)
        if is_committed:
            raise AdminError(
                f"git would commit the secret {path}; run `git rm --cached` on it, let {ignore} ignore it, "
                "and keep encrypted copies in another folder"
            )
        return is_committed is not None


def _plain_utf8(data: bytes) -> bytes:
    """Convert text from Windows tools, in UTF-16 or with a byte order mark, to plain UTF-8."""
    return text_of(data, "surrogateescape").encode(errors="surrogateescape")
