"""Validate the folder of a site without Kubernetes, by the same rules as the site's operator.

This keeps `grid-admin` from reporting success for a change that the operator then refuses.
"""

from collections.abc import Iterable, Mapping

from grid.admin.documents import NAMESPACE
from grid.admin.folder import AdminError, GridFolder
from grid.folder.declared import DeclaredResources, last_in_force, read_contents
from grid.folder.layout import OBJECTS, StateError
from grid.folder.references import essentials
from grid.kube.api import GRID_SITE


def check_changes(folder: GridFolder, site: str, changes: Mapping[str, bytes]) -> None:
    """Raise AdminError if a site's operator would refuse the new file contents in *changes*.

    *changes* maps file names to their new content, and nothing is written. Problems in the site's other files
    are only warnings, because they must not block a revocation.
    """
    declared = _with_changes(folder, site, changes)
    for name, content in changes.items():
        if not declared.is_in_force(folder.root / name, content):
            refusal = f"nothing was written, because the operator would refuse {folder.root / name}:"
            raise AdminError("\n".join([refusal, *declared.problems]))
    for problem in declared.problems:
        folder.warn(problem)


def check_folder(folder: GridFolder, site: str) -> None:
    """Raise AdminError if the operator would refuse any resource in the site's folder."""
    problems = _with_changes(folder, site, {}).problems
    if problems:
        raise AdminError("\n".join(problems))


def warn_of_unknown_sites(folder: GridFolder, site: str, revoked: Iterable[str], domain: str) -> None:
    for entry in revoked:
        name = entry.lower().removesuffix(f".{domain}")
        was_met = folder.has(f"{site}/{OBJECTS}/{GRID_SITE.plural}/{name}.json")
        if not was_met and not folder.has(f"_ca/issued/{name}.pem"):
            folder.warn(f"{entry} is revoked, but no such site was invited here or met; check its spelling")


def _with_changes(folder: GridFolder, site: str, changes: Mapping[str, bytes]) -> DeclaredResources:
    root = folder.root / site
    declared = DeclaredResources(NAMESPACE, needed=essentials(site, NAMESPACE))
    try:
        declared.documents = last_in_force(root, NAMESPACE)
    except StateError as damaged:  # a running operator does not read it again
        folder.warn(str(damaged))
    changed = {folder.root / name: content for name, content in changes.items()}
    declared.update({**read_contents(root), **changed})
    return declared
