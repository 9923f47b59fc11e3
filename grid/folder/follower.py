"""Keep a FolderApi and the mounted Secrets in step with the administrator's files."""

import asyncio
import logging
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from grid.folder.api import FolderApi
from grid.folder.declared import Contents, DeclaredResources, read_contents
from grid.folder.layout import STATE, FolderError
from grid.folder.mounts import mount_secrets
from grid.kube.api import KubeError

log = logging.getLogger(__name__)
POLL_S: Final = 0.5


@dataclass(slots=True)
class FolderFollower:
    """Applies edits of a site's files to a FolderApi. `problems` lists the edits that were refused.

    It polls the files, which also works on network file systems.
    """

    root: Path
    api: FolderApi
    declared: DeclaredResources
    problems: tuple[str, ...] = ()
    _last_read: Contents | None = None
    _in_force: Contents | None = None

    async def run(self) -> None:
        """Poll the site's files twice a second and apply their changes, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            await self.poll()

    async def poll(self) -> None:
        """Read the site's files, and apply any change once two reads in a row agree.

        The second read is needed because an editor may be halfway through a write.
        """
        contents = await asyncio.to_thread(read_contents, self.root)
        is_settled = contents == self._last_read
        self._last_read = contents
        if not is_settled or contents == self._in_force:
            return
        await asyncio.to_thread(self.declared.update, contents)
        problems = self.declared.problems
        try:
            await self.publish()
        except FolderError as error:
            problems += error.problems
            self._in_force = None
        else:
            self._in_force = contents
            log.info("files read", extra={"count": len(self.declared.documents)})
        self.report(problems)

    def report(self, problems: tuple[str, ...]) -> None:
        """Store *problems* as the current problems of the site's files, and log those that are new."""
        for problem in problems:
            if problem not in self.problems:
                log.error("edit refused, the resources in use stay", extra={"error": problem})
        if self.problems and not problems:
            log.info("all files are in force again")
        self.problems = problems

    def not_ready(self) -> tuple[str, ...]:
        """Return the reasons for failing readiness: `problems`, and any error in writing the state."""
        if self.api.write_error in ("", *self.problems):
            return self.problems
        return (*self.problems, self.api.write_error)

    async def publish(self) -> None:
        """Load the declared resources into the API, and write the Secrets' files. Raises FolderError."""
        documents = self.declared.documents
        try:
            await self.api.declare_secrets(documents)
            await asyncio.to_thread(mount_secrets, self.root, documents.values(), self.declared.namespace)
            await self.api.declare(documents)
        except OSError as error:
            raise FolderError(f"cannot write to {self.root / STATE}: {error.strerror}") from None
        except KubeError as error:
            raise FolderError(error.message) from None
