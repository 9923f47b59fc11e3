"""Start `docker compose config` in the background while a command still imports its Python modules.

That run of Compose takes about as long as the import of the models and the planner, and needs neither. So a
command starts it first, and this module must not import them. `LocatedLab.load` then does all of its work as
usual, and reuses the result only if the files and variables are still the same.
"""

from contextlib import suppress

from forge.app.lab import LocatedLab
from forge.errors import ForgeError
from forge.spec.compose.choice import chosen_request
from forge.spec.compose.project import ComposeFailed, ComposeRequest
from forge.spec.compose.sources import outline
from forge.spec.files import FolderFiles
from forge.spec.parser.nodes import MapNode
from forge.spec.reuse.errors import ReuseError
from forge.spec.reuse.include import IncludeReader
from forge.spec.source import Document
from forge.threads import IMPORT_LOCK


def read_compose_ahead(lab: LocatedLab) -> None:
    """Start `docker compose config` in the background, if forge.yaml includes a Compose project.

    Errors are ignored here, because `LocatedLab.load` reports them later.
    """
    with suppress(ForgeError, ReuseError, ComposeFailed):
        request = _first_project(lab)
        if request is None:
            return
        with IMPORT_LOCK:
            from forge.host.compose import read_ahead

        overrides = lab.overrides()
        read_ahead(chosen_request(request, overrides.compose), lab.root, lab.compose_environ(overrides))


def _first_project(lab: LocatedLab) -> ComposeRequest | None:
    files = FolderFiles(lab.root)
    text = files.read(lab.config.name, ".") or ""
    root = outline(text) if "include" in text else None
    if not isinstance(root, MapNode):
        return None
    main = Document(text, root)
    return IncludeReader(main, str(lab.config), files, parse=lambda *_: main).first_project()
