"""Merge the store's documents of limits with a gateway's cache, and add its own. All of this blocks."""

import socket
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from edge.config.limits import Limits
from edge.config.load import read_text
from edge.config.problems import ConfigRejected
from edge.filters.secret_reader import FilterConfigError
from edge.keys.file_access import replace_like
from edge.keys.key_store import locked
from edge.limits import cache, documents
from edge.limits.documents import Document, Known


class Author(NamedTuple):
    """A running gateway's configuration file, the text that it has loaded, and the limits to publish."""

    file: Path
    text: str
    limits: Limits

    def is_current(self) -> bool:
        """Return whether the file is unchanged. A draining process or a late worker may have an older one."""
        try:
            return read_text(self.file) == self.text
        except ConfigRejected:
            return False


class SharedLimits:
    """The documents beside one key file. Methods raise KeysUnchanged if they cannot be written.

    Attributes:
        known: The cache as last written or read.
        own_id: The ID under which *author* publishes; empty for a command, which only passes documents on.
        is_behind: True if, at the last merge, the author's file had an edit that it had not loaded.
    """

    def __init__(self, keys_file: Path, author: Author | None) -> None:
        self.known = Known()
        self.own_id = ""
        self.is_behind = False
        self._keys_file = keys_file
        self._author = author

    def merge(self, stored: Iterable[Document]) -> None:
        """Add the *stored* documents, and publish the author's limits if they have changed."""
        self._update(lambda known: self._publish(documents.receive(known, stored)))

    def note_silence(self, silent_for_s: Mapping[str, int]) -> None:
        if documents.note_silence(self.known, silent_for_s) != self.known:
            self._update(lambda known: documents.note_silence(known, silent_for_s))

    def _publish(self, known: Known) -> Known:
        author, id_file = self._author, cache.id_file(self._keys_file)
        if author is None:
            return known
        if not id_file.exists():
            replace_like(id_file, cache.new_seed(), like=self._keys_file)
        first_id = cache.first_id(self._keys_file, author.file)
        # Checked under the lock, so a newer file's document cannot come in between.
        self.is_behind = not author.is_current()
        if not self.is_behind:
            source = f"{socket.gethostname()}:{author.file.absolute()}"
            known = documents.publish(known, first_id, source, author.limits)
        self.own_id = known.current_id(first_id)
        return known

    def _update(self, change: Callable[[Known], Known]) -> None:
        with locked(self._keys_file):
            try:
                cached = cache.read_known(self._keys_file)
                before: Known | None = cached or Known()
            except FilterConfigError:  # it is damaged, so it is written again
                cached = before = None
            known = change(cached or self.known)
            if known != before:
                file = cache.limits_file(self._keys_file)
                replace_like(file, cache.render_known(known), like=self._keys_file)
        self.known = known
