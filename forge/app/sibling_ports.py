"""Find the ports that the other labs of a project publish, which a test with a fixed port may reach."""

from contextlib import suppress
from functools import cache
from pathlib import Path

from forge.app.lab import LabOptions, LocatedLab
from forge.errors import ForgeError
from forge.host import git_files
from forge.plan.network.host_ports import host_ports
from forge.state import registry

_opened: set[Path] = set()


def note_opened(lab: LocatedLab) -> None:
    """Note that this process has opened a lab. A test that opens two means to reach both."""
    _opened.add(lab.state_dir)


def sibling_ports(lab: LocatedLab) -> dict[int, str]:
    """Map the host ports of the project's other running labs to their names, except this lab's own ports."""
    found: dict[int, str] = {}
    for entry in registry.entries():
        other = LocatedLab(Path(entry.config), Path(entry.state_dir), LabOptions())
        if other.state_dir not in (lab.state_dir, *_opened) and _project(other.config) == _project(
            lab.config
        ):
            found |= dict.fromkeys(_published(other), entry.environment)
    own = _published(lab) if found else ()
    return {port: name for port, name in found.items() if port not in own}


@cache
def _project(config: Path) -> tuple[Path, Path]:
    """Return the same value for a lab file in each worktree of its repository."""
    top = git_files.repository_of(config.parent)
    if top is None or not config.resolve().is_relative_to(top):
        return config.parent.resolve(), Path()
    return git_files.common_folder(top), config.resolve().parent.relative_to(top)


def _published(lab: LocatedLab) -> frozenset[int]:
    with suppress(ForgeError, OSError):  # the other lab's folder may be gone
        state = lab.store.read()
        if state is not None and not state.is_stopped:
            return _ports_at(lab, state.owner.environment_id, state.generation)
    return frozenset()


@cache
def _ports_at(lab: LocatedLab, _id: str, _generation: int) -> frozenset[int]:
    """Return a lab's published ports. Loading a Compose file is slow, so one state is asked only once."""
    state = lab.state()
    ports = host_ports(lab.load().environment, state.allocation.ports)
    return frozenset(port.host for key, port in ports if key in state.resources)
