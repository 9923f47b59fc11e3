"""Refuse a lab whose running supervisor is too old, before a command changes anything."""

from pathlib import Path

from forge.embedded.process.client import SupervisorClient


def require_supported_supervisor(state_dir: Path) -> None:
    SupervisorClient(state_dir / "runtime" / ".supervisor").require_supported()
